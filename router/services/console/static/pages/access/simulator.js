// "May X do Y?", answered by SimulatePrincipalPolicy.
import { dynamodb, server } from "../../api.js";
import { formOf, rowsOf } from "../../forms.js";
import { useKept } from "../../kept.js";
import { html, useId, useState } from "../../lib.js";
import { Badge, Card, Checkbox, ErrorBox, Select, Table, TextField, useAction, useLoad } from "../../ui.js";
import { NOUNS, listAll } from "./parts.js";

const CONTEXT_TYPES = ["string", "stringList", "numeric", "boolean", "ip", "date"];
const DECISIONS = {
  allowed: ["good", "Allowed"],
  explicitDeny: ["bad", "Denied"],
  implicitDeny: ["warn", "Not allowed"],
};

const split = (text) => text.split(/[\s,]+/).filter(Boolean);

/** Return the ARN of a name or an ARN. A name is looked up, because only IAM knows its path and account. */
function principalOf(text, known) {
  if (text.startsWith("arn:")) return text;
  const found = known.filter((arn) => arn.endsWith(`/${text}`) || arn.endsWith(`:${text}`));
  if (found.length === 1) return found[0];
  throw new Error(
    found.length
      ? `Several identities are called ${text}. Choose one by its ARN.`
      : `No identity that you can list is called ${text}. Give its ARN.`,
  );
}

/** The policy of a table takes part in a real decision, but the simulator does not look it up. */
async function policyOf(ResourceArn) {
  try {
    return (await dynamodb("GetResourcePolicy", { ResourceArn: ResourceArn.replace(/\/index\/.*/, "") })).Policy;
  } catch (error) {
    if (error.code === "PolicyNotFoundException") return undefined;
    throw error;
  }
}

async function simulate(values, known) {
  const PolicySourceArn = principalOf(values.who.trim(), known);
  const text = values.resource.trim() || "*";
  const resource =
    text === "*" || text.startsWith("arn:")
      ? text
      : `arn:aws:dynamodb:${server.region}:${PolicySourceArn.split(":")[4]}:table/${text}`;
  const ContextEntries = values.context
    .filter(({ name }) => name.trim())
    .map(({ name, type, value }) => ({
      ContextKeyName: name.trim(),
      ContextKeyType: type,
      ContextKeyValues: type.endsWith("List") ? value.split(",").map((each) => each.trim()) : [value],
    }));
  const request = {
    PolicySourceArn,
    ActionNames: split(values.actions).map((action) => (action.includes(":") ? action : `dynamodb:${action}`)),
    ResourceArns: [resource],
    ...(ContextEntries.length && { ContextEntries }),
    ...(values.withTablePolicy && resource !== "*" && { ResourcePolicy: await policyOf(resource) }),
  };
  return {
    who: PolicySourceArn,
    resource,
    results: await listAll("SimulatePrincipalPolicy", "EvaluationResults", request),
  };
}

function Reason({
  result: { EvalDecision, MatchedStatements, MissingContextValues, PermissionsBoundaryDecisionDetail },
}) {
  const lines = (MatchedStatements || []).map((each) => `${each.SourcePolicyId}, line ${each.StartPosition.Line}`);
  if (PermissionsBoundaryDecisionDetail?.AllowedByPermissionsBoundary === "false")
    lines.push("The permissions boundary does not allow it.");
  else if (EvalDecision === "implicitDeny") lines.push("No statement allows it.");
  if (MissingContextValues)
    lines.push(`Conditions read keys that have no value here: ${MissingContextValues.join(", ")}.`);
  return lines.map((line) => html`<div>${line}</div>`);
}

const COLUMNS = [
  { title: "Action", cell: ({ EvalActionName }) => html`<span class="mono">${EvalActionName}</span>` },
  {
    title: "Answer",
    cell: ({ EvalDecision }) => html`<${Badge} tone=${DECISIONS[EvalDecision][0]}>${DECISIONS[EvalDecision][1]}<//>`,
  },
  { title: "Because of", cell: (result) => html`<${Reason} result=${result} />` },
];

export function Simulator({ who = "" }) {
  const list = useId();
  const form = formOf(...useKept("simulation", {
    who,
    actions: "GetItem, Query, PutItem, DeleteItem",
    resource: "",
    context: [],
    withTablePolicy: false,
  }));
  const known = useLoad(async (options) => {
    const lists = await Promise.allSettled(
      Object.values(NOUNS).map((noun) => listAll(`List${noun}s`, `${noun}s`, {}, options)),
    );
    return lists.flatMap(({ value = [] }) => value.map(({ Arn }) => Arn));
  }).data;
  const [answer, setAnswer] = useState(null);
  const check = useAction(async () => {
    setAnswer(null);
    setAnswer(await simulate(form.values, known));
  });
  const submit = (event) => {
    event.preventDefault();
    check.run();
  };
  return html`<${Card}>
      <form class="stack" onSubmit=${submit}>
        <div class="grid">
          <${TextField} label="Who" required list=${list} hint="The name or ARN of a user, group or role."
            ...${form.bind("who")} />
          <${TextField} label="Actions" required hint="DynamoDB's, unless one has a prefix such as iam:."
            ...${form.bind("actions")} />
          <${TextField} label="On" placeholder="*" hint="A table's name, or any ARN." ...${form.bind("resource")} />
        </div>
        <datalist id=${list}>${known?.map((arn) => html`<option value=${arn} />`)}</datalist>
        ${rowsOf(form, "context").map(
          (row, place) => html`<div class="row fields" role="group" aria-label=${`Condition key ${place + 1}`}>
          <div class="grow"><${TextField} label="Key" placeholder="dynamodb:LeadingKeys" ...${row.bind("name")} /></div>
          <${Select} label="Type" options=${CONTEXT_TYPES} ...${row.bind("type")} />
          <div class="grow"><${TextField} label="Value" ...${row.bind("value")} /></div>
          <button type="button" onClick=${row.remove}>Remove</button>
        </div>`,
        )}
        <div class="toolbar">
          <${Checkbox} label="Include the table's own policy" ...${form.bind("withTablePolicy")} />
          <div class="row">
            <button type="button" onClick=${() => form.set({ context: [...form.values.context, { name: "", type: "string", value: "" }] })}>Add condition key</button>
            <button class="primary" disabled=${!known}>Check</button>
          </div>
        </div>
        <${ErrorBox} error=${check.error} />
      </form>
    <//>
    ${
      answer &&
      html`<${Card} title="Answers">
      <p class="muted wrap" role="status">For <span class="mono">${answer.who}</span> on <span
        class="mono">${answer.resource}</span></p>
      <${Table} label="Answers" columns=${COLUMNS} rows=${answer.results} />
    <//>`
    }`;
}
