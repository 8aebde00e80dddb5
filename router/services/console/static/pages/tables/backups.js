// Recovery to a point in time, and backups.
import { admin, dynamodb } from "../../api.js";
import { bytes, plural, time } from "../../format.js";
import { html } from "../../lib.js";
import { href, navigate } from "../../route.js";
import { Card, Checkbox, Facts, Loaded, Notice, Table, TextField, useLoad } from "../../ui.js";
import { InputError } from "../items/logic/values.js";
import { ACTIONS, Change, Status, words } from "./parts.js";
import { filled, onTable, wholeNumber } from "./requests.js";

const REFRESH_MS = 5000;

const openRestored = ({ TableDescription }) => navigate(["tables", TableDescription.TableName]);
const targetOf = ({ target }) => filled(target, "the new table's name");

const TargetField = ({ form }) =>
  html`<${TextField} label="New table"
    hint="It gets the items, indexes and capacity, but no stream, time to live or tags." ...${form.bind("target")} />`;

/** What the admin has found wrong with a table's backups, or with all. Who may not see the overview gets nothing. */
function Findings({ table }) {
  const overview = useLoad((options) => admin("Overview", {}, options));
  return (overview.data?.findings ?? [])
    .filter((finding) => finding.is_about_backups && (!table || finding.table === table.TableName))
    .map(({ level, title, remedy }) => html`<${Notice} tone=${level}><strong>${title}.</strong> ${remedy}<//>`);
}

function restoreCall({ TableName }, values) {
  const RestoreDateTime = Date.parse(values.moment) / 1000;
  if (!values.isLatest && Number.isNaN(RestoreDateTime)) throw new InputError("the time is missing");
  const moment = values.isLatest ? { UseLatestRestorableTime: true } : { RestoreDateTime };
  return {
    operation: "RestoreTableToPointInTime",
    request: { SourceTableName: TableName, TargetTableName: targetOf(values), ...moment },
  };
}

export function Recovery({ table }) {
  const { TableName } = table;
  const load = async (options) =>
    (await dynamodb("DescribeContinuousBackups", { TableName }, options)).ContinuousBackupsDescription
      .PointInTimeRecoveryDescription;
  const recovery = useLoad(load, [], { everyMs: REFRESH_MS });
  const {
    PointInTimeRecoveryStatus: status,
    RecoveryPeriodInDays: days,
    EarliestRestorableDateTime: first,
    LatestRestorableDateTime: last,
  } = recovery.data ?? {};
  const isOn = status === "ENABLED";
  const update = (PointInTimeRecoverySpecification) =>
    onTable("UpdateContinuousBackups", table, { PointInTimeRecoverySpecification });
  const actions =
    status &&
    html`
    ${
      isOn &&
      html`<${Change} label="Turn off" name="Turn off recovery" submitLabel="Turn off" isDanger onDone=${recovery.reload}
      callOf=${() => update({ PointInTimeRecoveryEnabled: false })}>
      <p>No earlier moment can be restored afterwards, even if you turn recovery on again.</p>
    <//>`
    }
    <${Change} label=${isOn ? "Change period" : "Turn on"} name=${isOn ? undefined : "Turn on recovery"}
      initial=${{ days: String(days ?? 35) }} onDone=${recovery.reload}
      callOf=${(values) => update({ PointInTimeRecoveryEnabled: true, RecoveryPeriodInDays: wholeNumber(values.days, "the period") })}>
      ${(form) => html`<${TextField} label="Days to keep" hint="From 1 to 35." inputmode="numeric"
        ...${form.bind("days")} />`}
    <//>
    ${
      isOn &&
      html`<${Change} label="Restore" name="Restore to a point in time" submitLabel="Restore" onDone=${openRestored}
      initial=${{ target: `${TableName}-restored`, isLatest: true, moment: last ? time(last).replace(" ", "T") : "" }}
        callOf=${(values) => restoreCall(table, values)}>
      ${(form) => html`<${TargetField} form=${form} />
        <${Checkbox} label="The latest moment" ...${form.bind("isLatest")} />
        ${!form.values.isLatest &&
          html`<${TextField} label="Moment, in your time zone" type="datetime-local" step="1"
          ...${form.bind("moment")} />`}`}
    <//>`
    }`;
  return html`<${Card} title="Point-in-time recovery" actions=${actions}>
    <${Loaded} of=${recovery}>
      ${() =>
        html`<${Facts} items=${[
          ["Status", html`<${Status} of=${status} />`],
          days && ["Days kept", days],
          first && ["Earliest moment", time(first)],
          last && ["Latest moment", time(last)],
        ]} />`}
    <//>
  <//>`;
}

async function listBackups(TableName, options) {
  const backups = [];
  let ExclusiveStartBackupArn;
  do {
    const page = await dynamodb("ListBackups", { TableName, BackupType: "ALL", ExclusiveStartBackupArn }, options);
    backups.push(...page.BackupSummaries);
    ExclusiveStartBackupArn = page.LastEvaluatedBackupArn;
  } while (ExclusiveStartBackupArn);
  return backups.sort((a, b) => b.BackupCreationDateTime - a.BackupCreationDateTime);
}

/** Without a table: those of all tables, deleted ones too. That list can be long, so it does not refresh itself. */
export function Backups({ table }) {
  const backups = useLoad((options) => listBackups(table?.TableName, options), [], { everyMs: table ? REFRESH_MS : 0 });
  const actions = ({ BackupArn, BackupName, BackupStatus, BackupType, TableName }) => html`<div class="row actions">
    <${Change} label="Restore" name=${`Restore ${BackupName}`} look="small" submitLabel="Restore"
      disabled=${BackupStatus !== "AVAILABLE"}
      initial=${{ target: `${TableName}-restored` }} onDone=${openRestored}
      callOf=${(values) => ({ operation: "RestoreTableFromBackup", request: { BackupArn, TargetTableName: targetOf(values) } })}>
      ${(form) => html`<${TargetField} form=${form} />`}
    <//>
    ${
      BackupType === "USER" &&
      html`<${Change} label="Delete" name=${`Delete backup ${BackupName}`} look="small" submitLabel="Delete" isDanger
      confirmWith=${BackupName} callOf=${() => ({ operation: "DeleteBackup", request: { BackupArn } })}
        onDone=${backups.reload} />`
    }
  </div>`;
  const columns = [
    { title: "Name", cell: (backup) => html`<span class="clip">${backup.BackupName}</span>` },
    !table && {
      title: "Table",
      sortBy: (backup) => backup.TableName,
      cell: (backup) => html`<span class="clip">${backup.TableName}</span>`,
    },
    { title: "Status", cell: (backup) => html`<${Status} of=${backup.BackupStatus} />` },
    { title: "Made by", cell: ({ BackupType }) => (BackupType === "AWS_BACKUP" ? "Schedule" : words(BackupType)) },
    { title: "Created", cell: (backup) => html`<span class="nowrap">${time(backup.BackupCreationDateTime)}</span>` },
    { title: "Size", isNumber: true, cell: (backup) => bytes(backup.BackupSizeBytes) },
    { title: ACTIONS, cell: actions },
  ].filter(Boolean);
  const create =
    table &&
    html`<${Change} label="Create backup" submitLabel="Create" initial=${{ name: "" }} onDone=${backups.reload}
    callOf=${({ name }) => onTable("CreateBackup", table, { BackupName: filled(name, "the name") })}>
    ${(form) => html`<${TextField} label="Backup name" ...${form.bind("name")} />`}
  <//>`;
  // ListBackups goes by the name, which a deleted table may have had too.
  const isOwn = ({ TableId }) => !table || TableId === table.TableId;
  const others = backups.data?.filter((backup) => !isOwn(backup)).length;
  return html`<${Card} title=${table && "Backups"} actions=${create}>
    <${Findings} table=${table} />
    <${Loaded} of=${backups}>
      ${(rows) => html`<${Table} label="Backups" columns=${columns} rows=${rows.filter(isOwn)} rowKey=${({ BackupArn }) => BackupArn}
        empty="There are no backups." />`}
    <//>
    ${others > 0 && html`<p class="muted">
      <a href=${href(["tables"], { tab: "backups" })}>All backups</a> include ${plural(others, "backup")} of a deleted table with this name.
    </p>`}
  <//>`;
}
