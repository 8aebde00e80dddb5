// The main program of a Node function's process; process.py has its protocol.
import { existsSync } from "node:fs";
import { Socket } from "node:net";
import { pathToFileURL } from "node:url";

const admin = new Socket({ fd: 3 }).setEncoding("utf8");
const { env } = process;

function describe(error) {
  console.error(error);
  const errorType = error instanceof Error ? error.name : typeof error;
  return JSON.stringify({ errorType, errorMessage: String(error?.message ?? error), trace: error?.stack?.split("\n") });
}

async function load() {
  const [, path, names] = env._HANDLER.match(/^((?:.*\/)?[^.]*)\.?(.*)$/);
  const file = [".js", ".mjs", ".cjs"].map((ending) => path + ending).find(existsSync);
  if (!file) throw Object.assign(new Error(`Cannot find module '${path}'`), { name: "Runtime.ImportModuleError" });
  const module = await import(pathToFileURL(file));
  const find = (root) => names.split(".").reduce((outer, name) => outer?.[name], root);
  const handler = find(module) ?? find(module.default);
  if (typeof handler === "function") return handler;
  throw Object.assign(new Error(`${env._HANDLER} is undefined or not exported`), { name: "Runtime.HandlerNotFound" });
}

function call(handler, head, event) {
  const [awsRequestId, seconds] = head.split(" ");
  const deadline = Date.now() + 1000 * seconds;
  return new Promise((succeed, fail) => {
    const done = (error, result) => (error == null ? succeed(result) : fail(error));
    const context = {
      awsRequestId,
      functionName: env.AWS_LAMBDA_FUNCTION_NAME,
      functionVersion: env.AWS_LAMBDA_FUNCTION_VERSION,
      invokedFunctionArn: env._FUNCTION_ARN,
      memoryLimitInMB: env.AWS_LAMBDA_FUNCTION_MEMORY_SIZE,
      logGroupName: env.AWS_LAMBDA_LOG_GROUP_NAME,
      logStreamName: env.AWS_LAMBDA_LOG_STREAM_NAME,
      getRemainingTimeInMillis: () => Math.max(deadline - Date.now(), 0),
      succeed, fail, done,
    };
    const result = handler(JSON.parse(event), context, done);
    if (typeof result?.then === "function") return void result.then(succeed, fail);
    // A handler that neither returns a promise nor calls back is done when it has nothing more to wait for.
    admin.unref();
    process.once("beforeExit", () => succeed(null));
  }).finally(() => {
    process.removeAllListeners("beforeExit");
    admin.ref();
  });
}

async function serve(handler) {
  admin.write("+\n");
  let text = "";
  for await (const piece of admin) {
    text += piece;
    const [head, event] = piece.endsWith("\n") ? text.split("\n") : [];
    if (!event) continue;
    text = "";
    try {
      admin.write(`+${JSON.stringify(await call(handler, head, event)) ?? "null"}\n`);
    } catch (error) {
      admin.write(`-${describe(error)}\n`);
    }
  }
}

process.on("uncaughtException", (error) => admin.write(`!${describe(error)}\n`));
load().then(serve, (error) => admin.write(`!${describe(error)}\n`));
