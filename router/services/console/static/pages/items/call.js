// A call of DynamoDB, `{operation, request}`: making it, and showing it as code.
import { dynamodb, endpoint, server } from "../../api.js";
import { count } from "../../format.js";
import { html, useState } from "../../lib.js";
import { CopyButton, Tabs, addStyles } from "../../ui.js";
import { LANGUAGES } from "./logic/code.js";
import { cut } from "./logic/values.js";

await addStyles(new URL("items.css", import.meta.url));

const SHOWN_CHARACTERS_MAX = 10_000;
let lastLanguage = "boto3";

export const send = ({ operation, request }, options) => dynamodb(operation, request, options);

/** Return the item as it is now, or undefined. */
export const currentItem = async ({ TableName }, Key, options) =>
  (await dynamodb("GetItem", { TableName, Key, ConsistentRead: true }, options)).Item;

/**
 * Make a write with a condition on the item with this key. If that fails, the error's `stored` is the item, null if
 * there is none, or undefined if it cannot be read. Asking the write itself for it would need a further permission.
 */
export const sendGuarded = (call, key) =>
  send(call).catch(async (error) => {
    if (error.code === "ConditionalCheckFailedException")
      error.stored = await currentItem(call.request, key).then((item) => item ?? null, () => undefined);
    throw error;
  });

/** Text that may be long. It is cut for display, and copied whole. */
export function LongCode({ text }) {
  return html`<div class="code"><pre tabindex="0">${cut(text, SHOWN_CHARACTERS_MAX)}</pre><${CopyButton}
    text=${text} /></div>
    ${text.length > SHOWN_CHARACTERS_MAX &&
      html`<small class="muted">Copy takes all ${count(text.length)} characters.</small>`}`;
}

function Programs({ call }) {
  const [language, setLanguage] = useState(lastLanguage);
  const tabs = Object.keys(LANGUAGES).map((name) => [name, name]);
  return html`<${Tabs} label="Language" tabs=${tabs} value=${language}
    onChange=${(name) => setLanguage((lastLanguage = name))}>
    <${LongCode} text=${LANGUAGES[language](call.operation, call.request, { endpoint, region: server.region })} />
  <//>`;
}

/** `of` is an attempt to build a call. Its code is written only while the user looks at it. */
export function CallCode({ of: { value: call, problem } }) {
  const [isOpen, setOpen] = useState(false);
  return html`<details class="call" onToggle=${(event) => setOpen(event.currentTarget.open)}>
    <summary>Show the code${call && html` of this <span class="mono">${call.operation}</span>`}</summary>
    ${isOpen && html`<div class="stack">${call ? html`<${Programs} call=${call} />` : html`<p
      class="muted">${problem ?? "Nothing has changed."}</p>`}</div>`}
  </details>`;
}
