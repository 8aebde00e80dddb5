// An item's versions in its table's recovery period, and putting one of them back.
import { admin, dynamodb } from "../../api.js";
import { plural, time } from "../../format.js";
import { FormButton, Opener } from "../../forms.js";
import { html, useMemo, useState } from "../../lib.js";
import { href, navigate } from "../../route.js";
import { Badge, Card, Dialog, ErrorBox, Notice, TextField, useLoad } from "../../ui.js";
import { LongCode } from "./call.js";
import { VALUE_ROOM, differences, previews } from "./logic/differences.js";
import { writeJson } from "./logic/json.js";
import { attempt, cut, equal, isObject, keyOf, keysOf, typedValue } from "./logic/values.js";

/** The page reads on by itself until it has this many versions. Each further read costs the admin up to seconds. */
const VERSIONS_AT_ONCE = 20;
/** More differences of one version would bury the others. The version's dialog has the whole item. */
const DIFFERENCES_MAX = 30;
/** Time to live ignores a time that is older than five years. */
const EXPIRED_S_MAX = 5 * 365 * 86400;

/** By event: its badge's tone and text. The last two are no writes. */
const EVENTS = {
  created: ["good", "Created"],
  changed: ["info", "Changed"],
  unchanged: ["", "Written again, unchanged"],
  deleted: ["bad", "Deleted"],
  unknown: ["", "Written"],
  afterGap: ["warn", "After a gap in the archive"],
  earliest: ["", "Start of the history"],
};

/** By change: the words before the old and the new value. Signs would read as those of numbers. */
const WORDS = {
  added: ["", "added"],
  removed: ["removed"],
  changed: ["from", "to"],
  members_added: ["", "added to the set"],
  members_removed: ["removed from the set"],
};

export const historyHref = (table, item) =>
  href(["items", table.TableName], { tab: "history", key: JSON.stringify(keyOf(table, item)) });

/** The next whole millisecond, at which the version counts, as `quorate history` prints it. */
function timeOf(microseconds) {
  const ms = Math.ceil(microseconds / 1000);
  return `${time(Math.floor(ms / 1000))}.${String(ms % 1000).padStart(3, "0")}`;
}

/** Read on from `history` until there are `wanted` versions and the one before them. `onPage` gets each state. */
async function readOn(table, keyText, history, wanted, onPage, options) {
  while (!history || (history.next && history.versions.length <= wanted)) {
    const request = { table_name: table.TableName, key: keyText, table_id: history?.tableId, until_us: history?.next };
    const page = await admin("ReadItemHistory", request, options);
    const versions = page.versions.map((each) => ({ ...each, item: each.item ? JSON.parse(each.item) : null }));
    history = {
      ...(history ?? { tableId: page.table_id, trouble: page.trouble, untilUs: page.until_us }),
      versions: [...(history?.versions ?? []), ...versions],
      next: page.next_until_us,
    };
    onPage(history);
  }
  return history;
}

/** Throw if time to live would delete this item at once (`datamodel/items/time_to_live.py`). */
async function refuseExpired(table, item) {
  const { TimeToLiveDescription: expiry } = await dynamodb("DescribeTimeToLive", { TableName: table.TableName });
  const age = Date.now() / 1000 - Number(item[expiry.AttributeName]?.N);
  if (expiry.TimeToLiveStatus.startsWith("ENABL") && age >= 0 && age <= EXPIRED_S_MAX)
    throw new Error("This version's time to live has passed, so the item would be deleted within seconds. Nothing was written.");
}

/** Make the item `wanted`, on the condition that it is still exactly `newest` (`datamodel/expressions/digests.py`). */
async function putBack(table, key, newest, wanted, isInDoubt) {
  if (wanted.item) await refuseExpired(table, wanted.item);
  const request = {
    TableName: table.TableName,
    ...(wanted.item ? { Item: wanted.item } : { Key: key }),
    ConditionExpression: `${newest.item ? "attribute_exists(#key) AND " : ""}attribute_not_exists(#key)`,
    ExpressionAttributeNames: { "#key": keysOf(table)[0].name },
    ReturnValuesOnConditionCheckFailure: "ALL_OLD",
  };
  const headers = newest.item ? { "x-quorate-if-item": newest.digest } : {};
  try {
    await dynamodb(wanted.item ? "PutItem" : "DeleteItem", request, { headers });
  } catch (error) {
    if (error.code !== "ConditionalCheckFailedException") throw error;
    const isStored = (item) => equal({ M: item ?? {} }, { M: error.body.Item ?? {} });
    if (isInDoubt && isStored(wanted.item)) return;
    error.message =
      newest.item && isStored(newest.item)
        ? "The router did not compare the item. A proxy drops the header x-quorate-if-item. Nothing was written."
        : "Somebody has changed this item since its history was read. Nothing was written. Cancel, and refresh the history.";
    throw error;
  }
}

/** With `isWhole` there is no older item to compare with, so nothing is called added. */
function Differences({ older, newer, isWhole }) {
  const found = useMemo(() => differences(older, newer), [older, newer]);
  const row = (difference) => {
    const [old, now] = previews(difference);
    const [was, is] = isWhole ? [] : WORDS[difference.change];
    return html`<div>
      <dt><bdi>${cut(difference.path, VALUE_ROOM)}</bdi></dt>
      <dd>
        ${old && html`<del><small>${was}</small> <bdi>${old}</bdi></del>`}
        ${now && html`<ins><small>${is}</small> <bdi>${now}</bdi></ins>`}
      </dd>
    </div>`;
  };
  return html`${found.length > 0 && html`<dl class="differences mono">${found.slice(0, DIFFERENCES_MAX).map(row)}</dl>`}
    ${found.length > DIFFERENCES_MAX && html`<small class="muted">and ${plural(found.length - DIFFERENCES_MAX, "more difference")}</small>`}`;
}

function eventOf(version, before, hasMore) {
  if (version.begins_window) return before || hasMore ? "afterGap" : "earliest";
  if (!version.item) return before && !before.item ? "unchanged" : "deleted";
  if (!before) return "unknown";
  if (!before.item) return "created";
  return before.digest === version.digest ? "unchanged" : "changed";
}

function Version({ version, before, history, onPutBack }) {
  const [newest] = history.versions;
  const event = eventOf(version, before, history.next > 0);
  const [tone, text] = EVENTS[event];
  const when = timeOf(version.time_us);
  return html`<li>
    <div class="row">
      <h3>${when}</h3>
      <${Badge} tone=${tone}>${text}<//>
      ${version === newest && !history.trouble && html`<${Badge}>Current<//>`}
      <div class="row push">
        ${version.item &&
        html`<${Opener} label="View" name=${`View the version of ${when}`} look="small">
          ${(close) => html`<${Dialog} title=${`Version of ${when}`} isWide onClose=${close}>
            <p class="muted">For commands, its time is <span class="mono">${new Date(Math.ceil(version.time_us / 1000)).toISOString()}</span></p>
            <${LongCode} text=${writeJson(version.item, "")} />
          <//>`}
        <//>`}
        ${version.digest !== newest.digest &&
        html`<${FormButton} label="Put back" name=${`Put back the version of ${when}`} look="small" isWide
          submitLabel=${version.item ? "Put back" : "Delete the item"} isDanger=${!version.item}
          onSubmit=${(_, { isInDoubt }) => onPutBack(version, isInDoubt)}>
          ${() => html`<p>${version.item ? "The item changes like this:" : "The item did not exist then, so it is deleted:"}</p>
            <${Differences} older=${newest.item} newer=${version.item} />
            <p class="muted">This is an ordinary write: indexes, streams and other regions follow, and it becomes a version too.</p>`}
        <//>`}
      </div>
    </div>
    ${event === "afterGap" && html`<p class="muted">The writes in the gap are unknown.</p>`}
    ${version.begins_window && !version.item && html`<p class="muted">The item did not exist.</p>`}
    ${(before || event === "earliest") && html`<${Differences} older=${before?.item} newer=${version.item} isWhole=${!before} />`}
  </li>`;
}

function Versions({ table, keyText, news, onRefresh }) {
  const [history, setHistory] = useState();
  const [wanted, setWanted] = useState(VERSIONS_AT_ONCE);
  const reading = useLoad((options) => readOn(table, keyText, history, wanted, setHistory, options), [wanted]);
  const versions = history?.versions ?? [];
  const hasMore = history?.next > 0 || versions.length > wanted;
  const onPutBack = async (version, isInDoubt) => {
    await putBack(table, JSON.parse(keyText), versions[0], version, isInDoubt);
    onRefresh(`Put back the version of ${timeOf(version.time_us)}.`);
  };
  return html`<${Card} title="Versions" actions=${html`<button type="button" onClick=${() => onRefresh("")}>Refresh</button>`}>
    ${news && html`<${Notice} tone="good">${news}<//>`}
    ${history?.trouble && html`<${Notice} tone="warn">Writes after ${timeOf(history.untilUs)} are not listed: ${history.trouble}<//>`}
    ${versions.length > 0 &&
    html`<ol class="versions" aria-label="Versions">
      ${versions.slice(0, wanted).map(
        (version, place) => html`<${Version} version=${version} before=${versions[place + 1]} history=${history}
          onPutBack=${onPutBack} />`,
      )}
    </ol>`}
    <${ErrorBox} error=${reading.error} onRetry=${reading.reload} />
    ${reading.isLoading &&
    html`<p class="empty loading" role="status">Reading the archive${history?.next ? `, back to ${timeOf(history.next)}` : ""}…</p>`}
    ${reading.data && hasMore &&
    html`<div class="pager"><button type="button" onClick=${() => setWanted(wanted + VERSIONS_AT_ONCE)}>Older versions</button></div>`}
  <//>`;
}

/** The texts of a key's attributes in an address, which may hold anything. */
function typedOf(table, keyText) {
  let key;
  try {
    key = JSON.parse(keyText);
  } catch {
    key = null;
  }
  return keysOf(table).map(({ name, type }) => String((isObject(key) && key[name]?.[type]) || ""));
}

/** `keyText` is the key as DynamoDB JSON, if one is chosen. A deleted item can be found by typing its key. */
export function History({ table, keyText }) {
  const keys = keysOf(table);
  const [typed, setTyped] = useState(() => typedOf(table, keyText));
  const [{ round, news, problem }, setState] = useState({ round: 0 });
  const onRefresh = (text) => setState({ round: round + 1, news: text });
  const onSubmit = (event) => {
    event.preventDefault();
    const key = attempt(() => Object.fromEntries(keys.map(({ name, type }, at) => [name, typedValue(type, typed[at])])));
    if (key.problem) return setState({ round, problem: key.problem });
    const text = JSON.stringify(key.value);
    if (text === keyText) onRefresh("");
    else navigate(["items", table.TableName], { tab: "history", key: text });
  };
  return html`<${Card}>
      <form class="row fields" onSubmit=${onSubmit}>
        ${keys.map(
          ({ name, type }, at) => html`<div class="grow"><${TextField} required value=${typed[at]}
            label=${`${name} (${at ? "sort" : "partition"} key${type === "B" ? ", in base64 or as de ad be ef" : ""})`}
            onChange=${(text) => setTyped(typed.with(at, text))} /></div>`,
        )}
        <button class="primary">Show the history</button>
      </form>
      <${ErrorBox} error=${problem} />
    <//>
    ${keyText && html`<${Versions} key=${round} table=${table} keyText=${keyText} news=${news} onRefresh=${onRefresh} />`}`;
}
