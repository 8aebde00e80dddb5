-- For wrk: sends the requests of the file BENCH_REQUESTS, each of which ends with a zero byte, in turn.

local prepared, sent = {}, 0

function init()
  for text in io.open(os.getenv("BENCH_REQUESTS"), "rb"):read("*a"):gmatch("(%Z+)%z") do
    prepared[#prepared + 1] = text
  end
end

function request()
  sent = sent + 1
  return prepared[sent % #prepared + 1]
end

function done(summary)
  local errors = summary.errors
  print(summary.requests, errors.connect + errors.read + errors.write + errors.status + errors.timeout)
end
