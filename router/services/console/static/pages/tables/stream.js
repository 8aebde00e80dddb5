// A table's stream, and its records as they come.
import { streams } from "../../api.js";
import { bytes, plural, time } from "../../format.js";
import { html, useMemo, useState } from "../../lib.js";
import { Badge, Card, Checkbox, Dialog, Facts, Loaded, Notice, Select, Table, useLoad } from "../../ui.js";
import { LongCode } from "../items/call.js";
import { Value } from "../items/grid.js";
import { writeJson } from "../items/logic/json.js";
import { attribute, cut, equal, keysOf } from "../items/logic/values.js";
import { Follower, SHARDS_MAX } from "./follower.js";
import { ACTIONS, Change, STREAM_VIEWS, Status, labelOf, words } from "./parts.js";
import { updateTable } from "./requests.js";

const POLL_MS = 2000;
const TONES = { INSERT: "good", MODIFY: "info", REMOVE: "warn" };
const REMOVALS = { Service: "Expired", Erasure: "Erased" };

function changedNames({ OldImage: before, NewImage: after }) {
  if (!before || !after) return "";
  const names = [...new Set([...Object.keys(before), ...Object.keys(after)])];
  return cut(names.filter((name) => !equal(attribute(before, name), attribute(after, name))).join(", "), 80);
}

function Records({ table }) {
  const follower = useMemo(() => new Follower(streams, table.LatestStreamArn), []);
  const [isLive, setLive] = useState(true);
  const [paused, setPaused] = useState(null);
  const [opened, setOpened] = useState(null);
  const state = useLoad(async (options) => (isLive ? follower.poll(options) : paused), [isLive], {
    everyMs: isLive ? POLL_MS : 0,
  });
  const follow = (value) => {
    setPaused(state.data ?? { records: [] });
    setLive(value);
  };
  const columns = [
    {
      title: "Time",
      cell: ({ dynamodb }) => html`<span class="nowrap">${time(dynamodb.ApproximateCreationDateTime)}</span>`,
    },
    {
      title: "Event",
      cell: ({ eventName, userIdentity }) =>
        html`<${Badge} tone=${TONES[eventName]}>${(eventName === "REMOVE" && REMOVALS[userIdentity?.Type]) || words(eventName)}<//>`,
    },
    ...keysOf(table).map(({ name }) => ({
      title: name,
      cell: ({ dynamodb }) => html`<${Value} value=${attribute(dynamodb.Keys, name)} />`,
    })),
    { title: "Changed", cell: ({ dynamodb }) => html`<bdi class="clip">${changedNames(dynamodb)}</bdi>` },
    { title: "Size", isNumber: true, cell: ({ dynamodb }) => bytes(dynamodb.SizeBytes) },
    {
      title: ACTIONS,
      cell: (record) =>
        html`<div class="row actions"><button type="button" class="small"
          onClick=${() => setOpened(record)}>Show record</button></div>`,
    },
  ];
  return html`<${Card} title="Newest records" actions=${html`<${Checkbox} label="Follow" value=${isLive}
    onChange=${follow} />`}>
    <${Loaded} of=${state}>
      ${({ records, hasMissed, unreadShards }) => html`
        ${hasMissed && html`<${Notice}>This page could not find the newest records, and follows from the end.
          ${" "}A proxy must pass on the header <code>x-quorate-records-back</code>.<//>`}
        ${unreadShards > 0 && html`<${Notice}>This page follows ${SHARDS_MAX} shards, and leaves out ${plural(unreadShards, "more shard")}.<//>`}
        <${Table} label="Records" columns=${columns} rows=${records} rowKey=${({ eventID }) => eventID}
          empty=${`${hasMissed ? "" : "No records yet. "}Changes of items appear here.`} />`}
    <//>
    ${opened && html`<${Dialog} title="Record" isWide onClose=${() => setOpened(null)}><${LongCode}
      text=${writeJson(opened, "")} /><//>`}
  <//>`;
}

export function Stream({ table, reload }) {
  const { StreamEnabled: isOn, StreamViewType: view } = table.StreamSpecification ?? {};
  const update = (StreamSpecification) => updateTable(table, { StreamSpecification });
  const change = isOn
    ? html`<${Change} label="Turn off" name="Turn off the stream" submitLabel="Turn off" isDanger
      callOf=${() => update({ StreamEnabled: false })} onDone=${reload}>
        <p>Readers get no further records. If you turn it on again, it is a new stream with another ARN.</p>
      <//>`
    : html`<${Change} label="Turn on" name="Turn on the stream" submitLabel="Turn on"
      initial=${{ StreamViewType: STREAM_VIEWS[0][0] }}
        callOf=${(values) => update({ StreamEnabled: true, ...values })} onDone=${reload}>
        ${(form) => html`<${Select} label="A record holds" options=${STREAM_VIEWS} ...${form.bind("StreamViewType")} />`}
      <//>`;
  return html`<${Card} title="Stream" actions=${change}>
      <${Facts} items=${[["Status", html`<${Status}
        of=${isOn ? "ENABLED" : "DISABLED"} />`], isOn && ["A record holds", labelOf(STREAM_VIEWS, view)]]} />
      ${isOn && html`<p class="muted mono wrap">${table.LatestStreamArn}</p>`}
    <//>
    ${isOn && html`<${Records} key=${table.LatestStreamArn} table=${table} />`}`;
}
