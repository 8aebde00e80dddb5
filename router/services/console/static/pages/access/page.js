// Access: `#/access?tab=…` lists users, groups, roles or policies; `#/access/users/NAME` shows one.
import { iam, sts } from "../../api.js";
import { plural } from "../../format.js";
import { FormButton } from "../../forms.js";
import { useKept } from "../../kept.js";
import { html } from "../../lib.js";
import { href, navigate } from "../../route.js";
import { currentSession } from "../../session.js";
import { Card, Loaded, PageHead, Table, Tabs, TextField, useLoad } from "../../ui.js";
import { Identity } from "./identity.js";
import {
  CREATED,
  DocumentField,
  EXAMPLE,
  NOUNS,
  checked,
  documentOf,
  identityLink,
  isBuiltIn,
  listAll,
  policyLink,
} from "./parts.js";
import { Policy } from "./policy.js";
import { Simulator } from "./simulator.js";

const TABS = [
  ["users", "Users"],
  ["groups", "Groups"],
  ["roles", "Roles"],
  ["policies", "Policies"],
  ["check", "May X do Y?"],
];

function Listing({ noun, member, columns, create }) {
  const all = useLoad((options) => listAll(`List${member}`, member, {}, options));
  const [filter, setFilter] = useKept(`${noun} name`, "");
  const rows = (all.data ?? []).filter((each) =>
    each[`${noun}Name`].toLowerCase().includes(filter.trim().toLowerCase()),
  );
  return html`<${Card}>
    <div class="toolbar">
      <div class="finder"><${TextField} label=${`Find a ${noun.toLowerCase()}`} type="search" value=${filter}
        onChange=${setFilter} /></div>
      <div class="row">${all.data &&
        html`<span class="muted"
        role="status">${plural(rows.length, noun.toLowerCase(), member.toLowerCase())}</span>`}${create}</div>
    </div>
    <${Loaded} of=${all}>
      ${() => html`<${Table} key=${filter} label=${member} columns=${columns} rows=${rows} rowKey=${({ Arn }) => Arn}
        empty=${filter ? "None has this in its name." : `There are no ${member.toLowerCase()} yet.`} />`}
    <//>
  <//>`;
}

function Identities({ kind }) {
  const noun = NOUNS[kind];
  const account = useLoad(
    async (options) => noun === "Role" && (await sts("GetCallerIdentity", {}, options)).Account,
  ).data;
  const trust = documentOf([
    { Effect: "Allow", Action: "sts:AssumeRole", Principal: { AWS: `arn:aws:iam::${account}:root` } },
  ]);
  const submit = async (values) => {
    const name = values.name.trim();
    await iam(`Create${noun}`, {
      [`${noun}Name`]: name,
      ...(noun === "Role" && { AssumeRolePolicyDocument: checked(values.document) }),
    });
    navigate(["access", kind, name]);
  };
  const create = html`<${FormButton} label=${`Create ${noun.toLowerCase()}`} look="primary" submitLabel="Create"
    isWide=${noun === "Role"}
    disabled=${account === undefined} initial=${{ name: "", document: trust }} onSubmit=${submit}>
    ${(form) => html`<${TextField} label=${`${noun} name`} required ...${form.bind("name")} />
      ${noun === "Role" && html`<${DocumentField} form=${form} label="Trust policy: who may assume the role" />`}`}
  <//>`;
  const columns = [
    { title: "Name", sortBy: (each) => each[`${noun}Name`], cell: (each) => identityLink(noun, each[`${noun}Name`]) },
    { title: "ARN", cell: ({ Arn }) => html`<span class="mono muted">${Arn}</span>` },
    CREATED,
  ];
  return html`<${Listing} noun=${noun} member=${`${noun}s`} columns=${columns} create=${create} />`;
}

function Policies() {
  const submit = async ({ name, document }) => {
    const made = await iam("CreatePolicy", { PolicyName: name.trim(), PolicyDocument: checked(document) });
    navigate(["access", "policies", made.Policy.Arn]);
  };
  const create = html`<${FormButton} label="Create policy" look="primary" submitLabel="Create" isWide
    initial=${{ name: "", document: EXAMPLE }} onSubmit=${submit}>
    ${(form) => html`<${TextField} label="Policy name" required ...${form.bind("name")} /><${DocumentField}
      form=${form} />`}
  <//>`;
  const columns = [
    { title: "Name", sortBy: (each) => each.PolicyName, cell: (each) => policyLink(each.PolicyName, each.Arn) },
    {
      title: "Kind",
      sortBy: ({ Arn }) => isBuiltIn(Arn),
      cell: ({ Arn }) => (isBuiltIn(Arn) ? "Built in" : "Your own"),
    },
    CREATED,
    {
      title: "Attached to",
      isNumber: true,
      sortBy: (each) => Number(each.AttachmentCount),
      cell: (each) => each.AttachmentCount,
    },
  ];
  return html`<${Listing} noun="Policy" member="Policies" columns=${columns} create=${create} />`;
}

export default function Access({ path: [kind, name], query }) {
  if (name && kind === "policies") return html`<${Policy} key=${name} arn=${name} />`;
  if (name && Object.hasOwn(NOUNS, kind))
    return html`<${Identity} key=${`${kind}/${name}`} kind=${kind} name=${name} />`;
  const [tab] = TABS.find(([each]) => each === query.tab) ?? TABS[0];
  const ownName = /:user\/(?:.*\/)?(.+)$/.exec(currentSession()?.arn ?? "")?.[1];
  const panels = { policies: html`<${Policies} />`, check: html`<${Simulator} key=${query.who} who=${query.who} />` };
  return html`<${PageHead} title="Access">
      ${ownName && html`<a class="button" href=${href(["access", "users", ownName])}>Your user and keys</a>`}
    <//>
    <${Tabs} label="Parts of access" tabs=${TABS} value=${tab}
      onChange=${(next) => navigate(["access"], { tab: next }, { replace: true })}>
      ${panels[tab] ?? html`<${Identities} key=${tab} kind=${tab} />`}
    <//>`;
}
