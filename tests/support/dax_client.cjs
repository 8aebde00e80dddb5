// Runs each line of standard input, `[operation, request as JSON]`, through AWS's DAX client, and prints its outcome.
const { createInterface } = require("node:readline");
const { setTimeout } = require("node:timers/promises");
const { Dax } = require("@amazon-dax-sdk/client-dax");

const [url, region, accessKeyId, secretAccessKey, maxRetries] = JSON.parse(process.argv[2]);
const client = new Dax({ endpoints: [url], region, credentials: { accessKeyId, secretAccessKey }, maxRetries });

function withBytes(name, value) {
  if (name === "BS" && Array.isArray(value)) return value.map((each) => withBytes("B", each));
  return name === "B" && typeof value === "string" ? Buffer.from(value, "base64") : value;
}

function withBase64(name, value) {
  return this[name] instanceof Uint8Array ? Buffer.from(this[name]).toString("base64") : value;
}

async function outcome(operation, body) {
  try {
    return { members: await client[operation[0].toLowerCase() + operation.slice(1)](JSON.parse(body, withBytes)) };
  } catch ({ code, name, message, cancellationReasons: CancellationReasons }) {
    return { code: code ?? name, message, members: { CancellationReasons } };
  }
}

async function main() {
  for await (const line of createInterface({ input: process.stdin })) {
    // A call never ends if the client gives it a pooled socket that the server has closed.
    const found = await Promise.race([outcome(...JSON.parse(line)), setTimeout(10_000, { code: "NoAnswer" })]);
    console.log(JSON.stringify(found, withBase64));
  }
  process.exit(0);
}

main();
