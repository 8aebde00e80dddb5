-- Load for wrk, in the AWS wire protocol, chosen by environment variables:
-- BENCH_OPERATION (get_strong get_eventual put update query, batch_write and batch_get of 25 items, ycsb_a, or a
-- transaction, see below), BENCH_KEYS (how many keys), BENCH_TOKEN (marks what this run
-- wrote), BENCH_TABLE (of gets, puts, batches and `transact_2_spread`; bench),
-- BENCH_PAD (characters in each of an item's two texts; 40). ../baselines/etcd/calls.py has the same load for etcd.
local operation = os.getenv("BENCH_OPERATION")
local keys = tonumber(os.getenv("BENCH_KEYS"))
local token = os.getenv("BENCH_TOKEN")
local table_name = os.getenv("BENCH_TABLE") or "bench"
local pad = string.rep("x", tonumber(os.getenv("BENCH_PAD") or 40))

-- Tables bench0 to bench9 have one partition each. An item of each of the first so many, or all in bench0 (`together`);
-- `spread`: all in BENCH_TABLE, whose partitions they fall into by their hashes;
-- `hot`: every transaction changes one item that all have in common. Keys come in turn, so that nothing else meets.
local transactions = {
  transact_2_together = { items = 2, together = true },
  transact_2 = { items = 2 },
  transact_2_spread = { items = 2, spread = true },
  transact_10 = { items = 10 },
  transact_get_2 = { items = 2, reads = true },
  transact_get_10 = { items = 10, reads = true },
  transact_hot_together = { items = 2, together = true, hot = true },
  transact_hot = { items = 2, hot = true },
}
local transaction = transactions[operation]
if transaction then keys = math.min(keys, 1000) end

local thread_number = 0
function setup(thread) thread:set("seed", thread_number) thread_number = thread_number + 1 end

local targets = {
  get_strong = "GetItem", get_eventual = "GetItem", put = "PutItem", update = "UpdateItem", query = "Query",
  batch_write = "BatchWriteItem", batch_get = "BatchGetItem",
}
if transaction then targets[operation] = transaction.reads and "TransactGetItems" or "TransactWriteItems" end
local headers = {
  ["Content-Type"] = "application/x-amz-json-1.0",
  ["Authorization"] = "AWS4-HMAC-SHA256 Credential=bench/20260101/us-east-1/dynamodb/aws4_request, "
    .. "SignedHeaders=host;x-amz-date;x-amz-target, Signature=" .. string.rep("0", 64),
  ["X-Amz-Date"] = "20260101T000000Z",
}

-- Every call has a token of its own, as those of SDKs have; `request` puts it here.
local no_token = string.rep("?", 36)

local function dynamodb_transaction(n)
  local actions = {}
  for i = 0, transaction.items - 1 do
    local name = transaction.spread and table_name or "bench" .. (transaction.together and 0 or i)
    local key = string.format('{"S":"k%d-%06d"}', i, n)
    if transaction.reads then
      actions[#actions + 1] = string.format('{"Get":{"TableName":"%s","Key":{"pk":%s}}}', name, key)
    elseif transaction.hot and i == 0 then
      actions[#actions + 1] = '{"Update":{"TableName":"bench0","Key":{"pk":{"S":"hot"}},"UpdateExpression":"ADD v :n",'
        .. '"ExpressionAttributeValues":{":n":{"N":"1"}}}}'
    else
      actions[#actions + 1] = string.format(
        '{"Put":{"TableName":"%s","Item":{"pk":%s,"f0":{"S":"%s"},"f1":{"S":"%s"},"t":{"S":"%s"}}}}',
        name, key, pad, pad, token)
    end
  end
  local first = transaction.reads and "" or string.format('"ClientRequestToken":"%s",', no_token)
  return string.format('{%s"TransactItems":[%s]}', first, table.concat(actions, ","))
end

-- Keys far apart from each other, as a hash would have them.
local function dynamodb_batch(n)
  local members = {}
  for i = 0, 24 do
    local key = string.format('"pk":{"S":"k%06d"}', (n + i * 199) % keys)
    if operation == "batch_get" then members[i + 1] = "{" .. key .. "}"
    else
      members[i + 1] = string.format(
        '{"PutRequest":{"Item":{%s,"f0":{"S":"%s"},"f1":{"S":"%s"},"t":{"S":"%s"}}}}', key, pad, pad, token)
    end
  end
  local list = table.concat(members, ",")
  if operation == "batch_get" then
    return string.format('{"RequestItems":{"%s":{"Keys":[%s],"ConsistentRead":true}}}', table_name, list)
  end
  return string.format('{"RequestItems":{"%s":[%s]}}', table_name, list)
end

local function dynamodb(n)
  if transaction then return dynamodb_transaction(n) end
  if operation:find("batch_", 1, true) == 1 then return dynamodb_batch(n) end
  if operation == "get_strong" then
    return string.format('{"TableName":"%s","Key":{"pk":{"S":"k%06d"}},"ConsistentRead":true}', table_name, n)
  elseif operation == "get_eventual" then
    return string.format('{"TableName":"%s","Key":{"pk":{"S":"k%06d"}}}', table_name, n)
  elseif operation == "put" then
    return string.format(
      '{"TableName":"%s","Item":{"pk":{"S":"k%06d"},"f0":{"S":"%s"},"f1":{"S":"%s"},"t":{"S":"%s"}}}',
      table_name, n, pad, pad, token)
  elseif operation == "update" then
    return string.format('{"TableName":"bench","Key":{"pk":{"S":"u%06d"}},"UpdateExpression":"ADD v :n",'
      .. '"ExpressionAttributeValues":{":n":{"N":"1"}}}', n)
  end
  return string.format('{"TableName":"bench_query","KeyConditionExpression":"pk = :p","Limit":20,'
    .. '"ConsistentRead":true,"ExpressionAttributeValues":{":p":{"S":"q%04d"}}}', n % 100)
end

-- Requests are built once: the load must not cost more than what it measures.
local prepared = {}

local function prepare(n)
  headers["X-Amz-Target"] = "DynamoDB_20120810." .. targets[operation]
  return wrk.format("POST", "/", headers, dynamodb(n))
end

-- Workload A of YCSB: as many strong reads as writes, of keys by Zipf's law (exponent 0.99), popular ones anywhere.
local function prepare_ycsb_a()
  local ranks, sum = {}, 0
  for rank = 1, keys do
    sum = sum + rank ^ -0.99
    ranks[rank] = sum
  end
  for i = 1, 20000 do
    local drawn, low, high = math.random() * sum, 1, keys
    while low < high do
      local middle = math.floor((low + high) / 2)
      if ranks[middle] < drawn then low = middle + 1 else high = middle end
    end
    operation = i % 2 == 0 and "put" or "get_strong"
    prepared[i] = prepare(low * 7919 % keys)
  end
end

function init()
  math.randomseed((seed or 0) * 7919 + os.time())
  if operation == "ycsb_a" then
    prepare_ycsb_a()
    return
  end
  for n = 0, keys - 1 do prepared[#prepared + 1] = prepare(n) end
end

local sent = 0

function request()
  sent = sent + 1
  -- The first keys come first, so that whoever reads back knows where to look, however few requests there were.
  if not transaction then return prepared[sent <= 4 and math.min(sent, #prepared) or math.random(#prepared)] end
  local text = prepared[sent % #prepared + 1]
  local first, last = text:find(no_token, 1, true)
  if not first then return text end
  return text:sub(1, first - 1) .. token .. string.format("%0" .. 36 - #token .. "d", sent) .. text:sub(last + 1)
end

function done(summary, latency)
  local errors = summary.errors
  io.write(string.format(
    '\nRESULT {"requests": %d, "microseconds": %d, "p50": %d, "p99": %d, "errors": %d}\n',
    summary.requests, summary.duration, latency:percentile(50), latency:percentile(99),
    errors.connect + errors.read + errors.write + errors.status + errors.timeout))
end
