// A user's access keys.
import { endpoint, iam, server } from "../../api.js";
import { time } from "../../format.js";
import { html, useState } from "../../lib.js";
import { Badge, Card, Code, Dialog, ErrorBox, Loaded, LostAnswer, Notice, Table, useAction, useHold, useLoad } from "../../ui.js";
import { ACTIONS, CREATED, Confirm, changing, listAll } from "./parts.js";

function LastUse({ AccessKeyId }) {
  const { data, error } = useLoad((options) => iam("GetAccessKeyLastUsed", { AccessKeyId }, options), [AccessKeyId]);
  if (error) return html`<span class="muted" title=${error.message}>${error.code}</span>`;
  const date = data?.AccessKeyLastUsed?.LastUsedDate;
  return data && html`<span class="nowrap">${date ? time(date) : "Not recorded"}</span>`;
}

/** The secret is only in this dialog's properties, and goes with it. */
function NewKey({ made: { AccessKeyId, SecretAccessKey }, onClose }) {
  const variables = {
    AWS_ACCESS_KEY_ID: AccessKeyId,
    AWS_SECRET_ACCESS_KEY: SecretAccessKey,
    AWS_DEFAULT_REGION: server.region,
    AWS_ENDPOINT_URL: endpoint,
  };
  const shell = Object.entries(variables).map(([name, value]) => `export ${name}='${value.replaceAll("'", "'\\''")}'`);
  return html`<${Dialog} title="New access key" isWide onClose=${onClose}>
    <${Notice} tone="warn">Copy the secret now. Nobody can see it again after you close this.<//>
    ${[
      ["Access key ID", AccessKeyId],
      ["Secret access key", SecretAccessKey],
      ["For a shell", shell.join("\n")],
    ].map(
      ([name, text]) =>
        html`<div class="field" role="group" aria-label=${name}><h3>${name}</h3><${Code} text=${text} /></div>`,
    )}
  <//>`;
}

export function Keys({ UserName }) {
  const keys = useLoad((options) => listAll("ListAccessKeys", "AccessKeyMetadata", { UserName }, options));
  const change = changing(keys);
  const [made, setMade] = useState(null);
  const create = useAction(async () => setMade((await change("CreateAccessKey", { UserName })).AccessKey));
  useHold(() => create.isBusy); // only this page could show the secret
  const actions = ({ AccessKeyId, Status }) => {
    const isActive = Status === "Active";
    const verb = isActive ? "Deactivate" : "Activate";
    return html`<div class="row actions">
      <${Confirm} label=${verb} name=${`${verb} ${AccessKeyId}`} isDanger=${isActive}
        act=${() => change("UpdateAccessKey", { UserName, AccessKeyId, Status: isActive ? "Inactive" : "Active" })}>
        ${isActive ? "Requests with this key fail until you activate it again." : "The key works again."}
      <//>
      <${Confirm} label="Delete" name=${`Delete ${AccessKeyId}`}
        act=${() => change("DeleteAccessKey", { UserName, AccessKeyId })}>Requests with this key fail for good.<//>
    </div>`;
  };
  const columns = [
    { title: "Access key ID", cell: ({ AccessKeyId }) => html`<span class="mono">${AccessKeyId}</span>` },
    { title: "Status", cell: ({ Status }) => html`<${Badge} tone=${Status === "Active" ? "good" : ""}>${Status}<//>` },
    CREATED,
    { title: "Last used", cell: ({ AccessKeyId }) => html`<${LastUse} AccessKeyId=${AccessKeyId} />` },
    { title: ACTIONS, cell: actions },
  ];
  return html`<${Card} title="Access keys" actions=${html`<button type="button"
    onClick=${() => create.run()}>Create key</button>`}>
    <${ErrorBox} error=${create.error} />
    ${create.error?.isOutcomeUnknown && html`<${LostAnswer} />`}
    <${Loaded} of=${keys}>
      ${(rows) => html`<${Table} label="Access keys" columns=${columns} rows=${rows}
        rowKey=${({ AccessKeyId }) => AccessKeyId} empty="The user has no keys." />`}
    <//>
    ${made && html`<${NewKey} made=${made} onClose=${() => setMade(null)} />`}
  <//>`;
}
