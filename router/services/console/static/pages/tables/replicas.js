// The regions of a global table.
import { server } from "../../api.js";
import { html } from "../../lib.js";
import { Card, Table, TextField } from "../../ui.js";
import { ACTIONS, Change, Status, isStrong } from "./parts.js";
import { filled, updateTable } from "./requests.js";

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
  <//>`;
}
