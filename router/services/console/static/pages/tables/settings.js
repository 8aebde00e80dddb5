// A table's description, capacity, time to live and tags.
import { admin, dynamodb, scaling } from "../../api.js";
import { bytes, count, time } from "../../format.js";
import { html } from "../../lib.js";
import { Card, Facts, Loaded, Notice, Select, Table, TextField, useLoad } from "../../ui.js";
import { DeletionPause } from "../overview/pause.js";
import { ACTIONS, Change, KeyNames, MODES, Status, UnitFields, isStrong } from "./parts.js";
import { changeCapacity, filled, isOnDemand, onTable, updateTable } from "./requests.js";

const PAUSE_REFRESH_MS = 10_000;
const CLASSES = { STANDARD: "Standard", STANDARD_INFREQUENT_ACCESS: "Infrequent access" };

function General({ table, reload }) {
  const isProtected = Boolean(table.DeletionProtectionEnabled);
  const tableClass = table.TableClassSummary?.TableClass ?? "STANDARD";
  const actions = html`
    <${Change} label="Change class" initial=${{ TableClass: tableClass }}
      callOf=${(values) => updateTable(table, values)} onDone=${reload}>
      ${(form) => html`<${Select} label="Table class" options=${Object.entries(CLASSES)}
        hint="The class sets prices on AWS. Here it is only recorded." ...${form.bind("TableClass")} />`}
    <//>
    <${Change} label=${isProtected ? "Allow deletion" : "Protect from deletion"} onDone=${reload}
      callOf=${() => updateTable(table, { DeletionProtectionEnabled: !isProtected })}>
      <p>Nobody can delete a table while it is protected.</p>
    <//>`;
  return html`<${Card} title="General" actions=${actions}>
    <${Facts} items=${[
      ["Status", html`<${Status} of=${table.TableStatus} />`],
      ["Partition key", html`<${KeyNames} table=${table} role="HASH" />`],
      ["Sort key", html`<${KeyNames} table=${table} role="RANGE" />`],
      ["Items", count(table.ItemCount)],
      ["Size", bytes(table.TableSizeBytes)],
      ["Created", time(table.CreationDateTime)],
      isStrong(table) && ["Across regions", "Strongly consistent"],
      ["Class", CLASSES[tableClass]],
      ["Deletion protection", isProtected ? "On" : "Off"],
    ]} />
    <p class="muted mono wrap">${table.TableArn}</p>
  <//>`;
}

const KEY_KINDS = [
  ["default", "The cluster's default"],
  ["managed", "AWS managed key"],
  ["customer", "Customer managed key"],
];

function Encryption({ table, reload }) {
  const { Status: status, KMSMasterKeyArn: arn, InaccessibleEncryptionDateTime: since } = table.SSEDescription ?? {};
  const callOf = ({ kind, key }) =>
    updateTable(table, {
      SSESpecification:
        kind === "customer" ? { SSEType: "KMS", KMSMasterKeyId: filled(key, "the key") } : { Enabled: kind === "managed" },
    });
  const change = html`<${Change} label="Change" name="Change key" initial=${{ kind: "customer", key: "" }}
    callOf=${callOf} onDone=${reload}>
    ${(form) => html`<${Select} label="Kind of key" options=${KEY_KINDS} ...${form.bind("kind")} />
      ${
        form.values.kind === "customer" &&
        html`<${TextField} label="KMS key" hint="Its id, ARN or alias. Keep the present key enabled until the change is done."
          ...${form.bind("key")} />`
      }`}
  <//>`;
  return html`<${Card} title="Encryption" actions=${!isStrong(table) && change}>
    <${Facts} items=${[
      ["Key", arn ? html`<span class="mono wrap">${arn}</span>` : "The cluster's default"],
      status && ["Status", html`<${Status} of=${status} />`],
      since && ["Inaccessible since", time(since)],
    ]} />
  <//>`;
}

function AutoScaling({ name }) {
  const request = { ServiceNamespace: "dynamodb", ResourceIds: [`table/${name}`] };
  const { data, error } = useLoad((options) => scaling("DescribeScalableTargets", request, options), [name]);
  if (!data) return error ? html`<span class="muted" title=${error.message}>${error.code}</span>` : "…";
  const ranges = data.ScalableTargets.map(
    (each) =>
      `${each.ScalableDimension.includes("Read") ? "read" : "write"} ${count(each.MinCapacity)} to ${count(each.MaxCapacity)}`,
  );
  return ranges.join(", ") || "Off";
}

function Capacity({ table, reload }) {
  const { ReadCapacityUnits, WriteCapacityUnits } = table.ProvisionedThroughput ?? {};
  const [readMax, writeMax] = ["Read", "Write"]
    .map((kind) => table.OnDemandThroughput?.[`Max${kind}RequestUnits`])
    .map((units) => (units > 0 ? String(units) : ""));
  const initial = {
    mode: isOnDemand(table) ? "PAY_PER_REQUEST" : "PROVISIONED",
    read: String(ReadCapacityUnits || 5),
    write: String(WriteCapacityUnits || 5),
    readMax,
    writeMax,
  };
  const change = html`<${Change} label="Change" name="Change capacity" initial=${initial}
    callOf=${(values) => changeCapacity(table, values)} onDone=${reload}>
    ${(form) => html`<${Select} label="Mode" options=${MODES} ...${form.bind("mode")} />
      ${
        form.values.mode === "PROVISIONED"
          ? html`<${UnitFields} form=${form} />
            ${
              isOnDemand(table) &&
              table.GlobalSecondaryIndexes &&
              html`<p class="muted">Each global index starts with the same capacity.</p>`
            }`
          : html`<${TextField} label="Maximum read units a second" inputmode="numeric" placeholder="no limit"
            ...${form.bind("readMax")} />
            <${TextField} label="Maximum write units a second" inputmode="numeric" placeholder="no limit"
              ...${form.bind("writeMax")} />`
      }`}
  <//>`;
  const facts = isOnDemand(table)
    ? [
        ["Mode", "On demand"],
        ["Maximum read units", readMax ? count(readMax) : "No limit"],
        ["Maximum write units", writeMax ? count(writeMax) : "No limit"],
      ]
    : [
        ["Mode", "Provisioned"],
        ["Read units", count(ReadCapacityUnits)],
        ["Write units", count(WriteCapacityUnits)],
        ["Auto scaling", html`<${AutoScaling} name=${table.TableName} />`],
      ];
  return html`<${Card} title="Capacity" actions=${change}><${Facts} items=${facts} /><//>`;
}

/** Who may not see the overview gets nothing. */
function Pause() {
  const { data, error } = useLoad((options) => admin("Overview", {}, options), [], { everyMs: PAUSE_REFRESH_MS });
  return data && !error && html`<${DeletionPause} of=${data} />`;
}

function TimeToLive({ table }) {
  const { TableName } = table;
  const ttl = useLoad(
    async (options) => (await dynamodb("DescribeTimeToLive", { TableName }, options)).TimeToLiveDescription,
    [],
  );
  const isOn = ttl.data?.TimeToLiveStatus.startsWith("ENABL");
  const callOf = ({ name }) =>
    onTable("UpdateTimeToLive", table, {
      TimeToLiveSpecification: {
        Enabled: !isOn,
        AttributeName: isOn ? ttl.data.AttributeName : filled(name, "the attribute"),
      },
    });
  const label = isOn ? "Turn off" : "Turn on";
  const change =
    ttl.data &&
    html`<${Change} label=${label} name=${`${label} time to live`} submitLabel=${label} initial=${{ name: "" }}
      callOf=${callOf} onDone=${ttl.reload}>
    ${(form) =>
      isOn
        ? html`<p>Items will no longer expire.</p>`
        : html`<${TextField} label="Attribute"
          hint="An item is deleted when the time in this attribute, a number of Unix seconds, has passed."
          ...${form.bind("name")} />`}
  <//>`;
  return html`<${Card} title="Time to live" actions=${change}>
    <${Loaded} of=${ttl}>
      ${(found) =>
        html`<${Facts} items=${[
          [
            "Status",
            html`<${Status}
        of=${found.TimeToLiveStatus} />`,
          ],
          found.AttributeName && ["Attribute", found.AttributeName],
        ]} />`}
    <//>
    ${isOn && html`<${Pause} />`}
  <//>`;
}

function Tags({ table: { TableArn: ResourceArn } }) {
  const tags = useLoad(async (options) => {
    const found = [];
    let NextToken;
    do {
      const page = await dynamodb("ListTagsOfResource", { ResourceArn, NextToken }, options);
      found.push(...page.Tags);
      NextToken = page.NextToken;
    } while (NextToken);
    return found;
  }, []);
  const editor = (
    label,
    name,
    look,
    tag,
  ) => html`<${Change} ...${{ label, name, look }} initial=${tag} onDone=${tags.reload}
    callOf=${({ Key, Value }) => ({ operation: "TagResource", request: { ResourceArn, Tags: [{ Key: tag.Key || filled(Key, "the key"), Value }] } })}>
    ${(form) =>
      html`${
        !tag.Key && html`<${TextField} label="Key" ...${form.bind("Key")} />`
      }<${TextField} label="Value" ...${form.bind("Value")} />`}
  <//>`;
  const columns = [
    { title: "Key", cell: ({ Key }) => html`<bdi class="wrap">${Key}</bdi>` },
    { title: "Value", cell: ({ Value }) => html`<bdi class="wrap">${Value}</bdi>` },
    {
      title: ACTIONS,
      cell: (tag) => html`<div class="row actions">
        ${editor("Change", `Change tag ${tag.Key}`, "small", tag)}
        <${Change} label="Remove" name=${`Remove tag ${tag.Key}`} look="small" submitLabel="Remove" isDanger
          onDone=${tags.reload}
          callOf=${() => ({ operation: "UntagResource", request: { ResourceArn, TagKeys: [tag.Key] } })} />
      </div>`,
    },
  ];
  return html`<${Card} title="Tags" actions=${editor("Add tag", undefined, "", { Key: "", Value: "" })}>
    <${Loaded} of=${tags}>${(rows) => html`<${Table} label="Tags" columns=${columns} rows=${rows}
      rowKey=${({ Key }) => Key} empty="The table has no tags." />`}<//>
  <//>`;
}

export function Settings(props) {
  if (props.table.TableStatus === "CREATING") {
    return html`<${General} ...${props} /><${Notice}>The other settings appear when the table is active.<//>`;
  }
  return html`<${General} ...${props} />
    <div class="grid"><${Capacity} ...${props} /><${TimeToLive} ...${props} /></div>
    <${Encryption} ...${props} />
    <${Tags} ...${props} />`;
}
