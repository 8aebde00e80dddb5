// The audit trail, the newest event first.
import { admin } from "../../api.js";
import { time } from "../../format.js";
import { useKept } from "../../kept.js";
import { html, useState } from "../../lib.js";
import { Badge, Card, Checkbox, Code, Dialog, ErrorBox, Loaded, Notice, Table, TextField, useAction, useLoad } from "../../ui.js";

const TARGETS = ["userName", "roleName", "groupName", "policyName", "tableName", "table", "alarmName", "nodeName", "mode"];

const afterAccount = (arn) => String(arn).split(":").slice(5).join(":");

function callerOf({ userIdentity: who = {} }) {
  if (who?.arn) return afterAccount(who.arn);
  if (who?.userName) return `web/${who.userName}`;
  return who?.accessKeyId ? `unverified/${who.accessKeyId}` : String(who?.invokedBy ?? "anonymous");
}

function targetOf({ resources, requestParameters: parameters }) {
  const tables = Array.isArray(resources) ? resources.map((each) => String(each?.ARN).split("/").pop()) : [];
  return tables.join(", ") || String(TARGETS.map((name) => parameters?.[name]).find(Boolean) ?? "–");
}

function Outcome({ event: { errorCode, additionalEventData: more } }) {
  if (errorCode) return html`<${Badge} tone=${more?.refused ? "bad" : "warn"}>${String(errorCode)}<//>`;
  return more?.wouldBeRefused ? html`<${Badge} tone="warn">Would be refused<//>` : html`<${Badge} tone="good">OK<//>`;
}

function Events({ filter, first }) {
  const [found, setFound] = useState(first);
  const [chosen, setChosen] = useState(null);
  const more = useAction(async () => {
    const page = await admin("AuditTrail", { ...filter, before: found.next });
    setFound({ events: [...found.events, ...page.events], next: page.next });
  });
  const columns = [
    { title: "Time", cell: (event) => html`<span class="nowrap">${time(event.eventTime)}</span>` },
    { title: "Event", cell: (event) => html`<button type="button" class="link" onClick=${() => setChosen(event)}>${event.eventName}</button>` },
    { title: "Caller", cell: (event) => html`<span class="clip">${callerOf(event)}</span>` },
    { title: "From", cell: (event) => String(event.sourceIPAddress ?? "–") },
    { title: "Target", cell: (event) => html`<span class="clip">${targetOf(event)}</span>` },
    { title: "Outcome", cell: (event) => html`<${Outcome} event=${event} />` },
  ];
  return html`<${Table} label="Events" columns=${columns} rows=${found.events} onMore=${found.next ? more.run : undefined}
      empty=${found.next ? "None of the newest events matches. Next searches further back." : "No event matches."} />
    <${ErrorBox} error=${more.error} />
    ${chosen &&
    html`<${Dialog} title=${chosen.eventName} isWide onClose=${() => setChosen(null)}><${Code} text=${JSON.stringify(chosen, null, 2)} /><//>`}`;
}

let searches = 0;

export function Trail() {
  const [text, setText] = useKept("trail text", "");
  const [filter, setFilter] = useKept("trail filter", { contains: "", only_changes: false, only_refused: false });
  const state = useLoad(async (options) => ({ ...(await admin("AuditTrail", filter, options)), id: ++searches }), [filter]);
  const search = (changes) => setFilter({ ...filter, contains: text.trim(), ...changes });
  const onSubmit = (event) => {
    event.preventDefault();
    search();
  };
  if (state.data?.source === "") {
    return html`<${Notice}>
      The audit trail is off, or goes to standard output. Start routers and admins with <code>--audit table:NAME</code> or
      ${" "}<code>--audit file:PATH</code> to read it here.
    <//>`;
  }
  return html`<${Card}>
    <form class="row fields" role="search" onSubmit=${onSubmit}>
      <div class="grow"><${TextField} label="Text in the event" value=${text} onChange=${setText} maxlength="256" /></div>
      <${Checkbox} label="Only changes" value=${filter.only_changes} onChange=${(only_changes) => search({ only_changes })} />
      <${Checkbox} label="Only refusals" value=${filter.only_refused} onChange=${(only_refused) => search({ only_refused })} />
      <button>Search</button>
    </form>
    <${Loaded} of=${state}>${(first) => html`<${Events} key=${first.id} filter=${filter} first=${first} />`}<//>
    ${state.data?.source === "file" && html`<small class="muted">From the acting admin's file, without what other machines have recorded.</small>`}
  <//>`;
}
