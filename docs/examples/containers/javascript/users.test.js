// Quorate in Testcontainers: npm install && npm test
import assert from "node:assert/strict";
import { after, before, beforeEach, describe, test } from "node:test";
import { fileURLToPath } from "node:url";
import { DynamoDB } from "@aws-sdk/client-dynamodb";
import { GenericContainer, getContainerRuntimeClient, Wait } from "testcontainers";

const seed = fileURLToPath(new URL("../seed", import.meta.url));

// Nothing authenticates requests, and Testcontainers would publish the port on all addresses.
class OnLoopback extends GenericContainer {
  async beforeContainerCreated() {
    if ((await getContainerRuntimeClient()).info.containerRuntime.host !== "localhost") return;
    this.hostConfig.PortBindings = { "8000/tcp": [{ HostIp: "127.0.0.1", HostPort: "0" }] };
  }
}

describe("users", () => {
  let container, endpoint, db;

  before(async () => {
    container = await new OnLoopback(process.env.QUORATE_IMAGE ?? "quorate")
      .withCommand(["local", "--seed", "/seed"])
      .withCopyDirectoriesToContainer([{ source: seed, target: "/seed" }])
      .withExposedPorts(8000)
      .withWaitStrategy(Wait.forHttp("/healthz", 8000))
      .start();
    endpoint = `http://${container.getHost()}:${container.getMappedPort(8000)}`;
    const credentials = { accessKeyId: "test", secretAccessKey: "test" };
    db = new DynamoDB({ endpoint, region: "us-east-1", credentials });
  });

  after(() => container?.stop());

  beforeEach(async () => {
    assert.ok((await fetch(`${endpoint}/_quorate/reset`, { method: "POST" })).ok);
  });

  test("a user is added", async () => {
    await db.putItem({ TableName: "users", Item: { id: { S: "grace" } } });
    assert.equal((await db.scan({ TableName: "users" })).Count, 3);
  });

  test("each test begins with the seed", async () => {
    assert.equal((await db.scan({ TableName: "users" })).Count, 2);
  });
});
