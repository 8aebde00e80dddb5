// The regions of a global table.
import { admin, server } from "../../api.js";
import { bytes, duration, percent } from "../../format.js";
import { html } from "../../lib.js";
import { Badge, Card, ErrorBox, Loading, Table, TextField, useLoad } from "../../ui.js";
import { ACTIONS, Change, Status, isStrong } from "./parts.js";
import { filled, updateTable } from "./requests.js";

const REFRESH_MS = 5000;
const TONES = { "up to date": "good", filling: "info", leaving: "info", repairing: "info", failed: "bad", stale: "bad", stranded: "bad" };

const isRepairing = ({ state, is_proven, progress }) => (is_proven ? progress < 1 : ["filling", "repairing"].includes(state));
const PROOF_COLUMNS = [
  { title: "Region", cell: ({ region }) => region },
  { title: "State", cell: ({ state, reason }) => html`<${Badge} tone=${TONES[state] ?? "warn"}>${state}<//> ${reason}` },
  { title: "Proof", cell: (each) => (each.complete_ms ? `${duration(each.proof_age_ms / 1000)} old` : "none") },
  { title: "Repair", isNumber: true, cell: (each) => (isRepairing(each) ? percent(each.progress) : "") },
  { title: "Disagrees for", cell: ({ disagreed_ms }) => (disagreed_ms ? duration(disagreed_ms / 1000) : "") },
  { title: "Remembered deletions", isNumber: true, cell: (each) => bytes(each.deletion_bytes) },
];

// The admin's verdict on each replica, as in `quorate regions`. After an error the last ones prove nothing.
function Proofs({ name }) {
  const state = useLoad((options) => admin("Regions", { table_name: name }, options), [name], { everyMs: REFRESH_MS });
  const rows = state.data?.regions.flatMap(({ verdicts }) => verdicts);
  return html`<${Card} title="Proofs">
    ${state.error?.isDenied
      ? html`<p class="muted">Your key lacks the permission <code>quorate:Regions</code>.</p>`
      : html`<${ErrorBox} error=${state.error} onRetry=${state.reload} />`}
    ${state.isLoading && html`<${Loading} />`}
    ${rows && !state.error &&
    html`<${Table} label="Proofs" columns=${PROOF_COLUMNS} rows=${rows} rowKey=${({ region }) => region} empty="There are none yet." />`}
  <//>`;
}

// A strong table has exactly three members, which come and go together.
function StrongMembers({ table, reload }) {
  const replicas = (table.Replicas ?? []).filter(({ RegionName }) => RegionName !== server.region);
  const witnesses = table.GlobalTableWitnesses ?? [];
  const rows = [
    ...replicas.map((each) => ({ region: each.RegionName, role: "Replica", status: each.ReplicaStatus })),
    ...witnesses.map((each) => ({ region: each.RegionName, role: "Witness", status: each.WitnessStatus })),
  ];
  const columns = [
    { title: "Region", cell: ({ region }) => region },
    { title: "Role", cell: ({ role }) => role },
    { title: "Status", cell: ({ status }) => html`<${Status} of=${status ?? "UNKNOWN"} />` },
  ];
  const deletions = (members) => members.map(({ RegionName }) => ({ Delete: { RegionName } }));
  const ending = {
    ReplicaUpdates: deletions(replicas),
    ...(witnesses.length ? { GlobalTableWitnessUpdates: deletions(witnesses) } : {}),
  };
  const end = html`<${Change} label="Make regional" submitLabel="Make regional" isDanger confirmWith=${table.TableName}
    callOf=${() => updateTable(table, ending)} onDone=${reload}>
    <p>The other regions lose the table. All items stay in ${server.region}, and writes pause for a moment.</p>
  <//>`;
  return html`<${Card} title="Replicas" actions=${end}>
    <p>This table is strongly consistent: a write is in two regions before it is acknowledged. Its members are
      ${" "}${server.region} and these regions. It can be deleted only after it has been made regional.</p>
    <${Table} label="Replicas" columns=${columns} rows=${rows} rowKey=${({ region }) => region}
      empty=${`The table is only in ${server.region}.`} />
  <//>`;
}

export function Replicas({ table, reload }) {
  if (isStrong(table)) return html`<${StrongMembers} table=${table} reload=${reload} />`;
  const update = (kind, RegionName) => updateTable(table, { ReplicaUpdates: [{ [kind]: { RegionName } }] });
  const columns = [
    { title: "Region", cell: ({ RegionName }) => RegionName },
    {
      title: "Status",
      cell: (replica) =>
        html`<${Status} of=${replica.ReplicaStatus ?? "UNKNOWN"} /> ${replica.ReplicaStatusDescription}`,
    },
    {
      title: ACTIONS,
      cell: ({ RegionName }) =>
        RegionName !== server.region &&
        html`<div class="row actions">
        <${Change} label="Delete" name=${`Delete the replica in ${RegionName}`} look="small"
          submitLabel="Delete" isDanger confirmWith=${RegionName}
          callOf=${() => update("Delete", RegionName)} onDone=${reload}>
          <p>The table in ${RegionName} is deleted with its items. The other regions keep theirs.</p>
        <//>
      </div>`,
    },
  ];
  const add = html`<${Change} label="Add replica" submitLabel="Add" initial=${{ region: "" }} onDone=${reload}
    callOf=${({ region }) => update("Create", filled(region, "the region"))}>
    ${(form) => html`<${TextField} label="Region"
      hint="Another cluster that this one knows as a region. It gets all items, and takes writes too."
      ...${form.bind("region")} />`}
  <//>`;
  return html`<${Card} title="Replicas" actions=${add}>
    <${Table} label="Replicas" columns=${columns} rows=${table.Replicas ?? []} rowKey=${({ RegionName }) => RegionName}
      empty=${`The table is only in ${server.region}.`} />
  <//>
  ${table.Replicas?.length > 0 && html`<${Proofs} name=${table.TableName} />`}`;
}
