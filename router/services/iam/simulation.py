"""The policy simulator: SimulatePrincipalPolicy, SimulateCustomPolicy, and the context keys that they need."""

from collections.abc import Mapping
from dataclasses import replace
from typing import Final

from catalog.identities.rows import Identity
from datamodel.api.query_errors import InvalidInput
from datamodel.policies.documents import PolicyKind
from datamodel.policies.explanations import Explanation, context_keys, explain, statement_positions
from datamodel.policies.grammar import account_of
from datamodel.policies.variables import ContextValue, empty_context
from router.services.iam import simulation_inputs as inputs
from router.services.iam.calls import Handler, IamCall, Result
from router.services.iam.pages import page
from router.services.iam.simulation_inputs import Source

MAX_WORK_PER_PAGE: Final = 1_000_000
"""Maximum work of a page: characters of policy, times resources and context values, times actions.

A simulation runs on the router's loop. A page ends early at this limit, and one action that exceeds it is refused.
"""
_WORK_PER_RESULT: Final = 500
_CHARACTERS_PER_VALUE: Final = 128
"""The characters of a resource or context value that count as one value. A longer one counts as several."""


def _simulate_principal(call: IamCall) -> Result:
    return _simulate(call, inputs.source_identity(call))


def _simulate_custom(call: IamCall) -> Result:
    call.authorise("*")
    return _simulate(call, None)


def _keys_of_principal(call: IamCall) -> Result:
    return _key_names(call, inputs.stored_policies(call, inputs.source_identity(call)))


def _keys_of_custom(call: IamCall) -> Result:
    call.authorise("*")
    return _key_names(call, [])


def _key_names(call: IamCall, stored: list[Source]) -> Result:
    sources = stored + inputs.given_policies(call, "PolicyInputList")
    statements = (each for source in sources for each in source.policy.statements)
    return {"ContextKeyNames": context_keys(statements)}


def _simulate(call: IamCall, identity: Identity | None) -> Result:
    for parameter in ("OrderedOrganizationPolicyInputList", "ResourceHandlingOption"):
        if call.parameters.get(parameter):
            raise InvalidInput(f"{parameter} is not supported by this version of Quorate.")
    simulation = _Simulation(call, identity)
    actions_max = MAX_WORK_PER_PAGE // simulation.work_per_action
    if not actions_max:
        raise InvalidInput(
            "The simulation is too large. Use fewer resources, policies or context values."
        )
    actions: list[str] = call.parameters["ActionNames"]
    places, more = page(call, range(len(actions)), "{:09}".format, actions_max)
    return {"EvaluationResults": [simulation.result(actions[place]) for place in places], **more}


class _Simulation:
    """The caller, policies, resources and context of one call."""

    def __init__(self, call: IamCall, identity: Identity | None) -> None:
        parameters = call.parameters
        stored = [] if identity is None else inputs.stored_policies(call, identity)
        policies = [each for each in stored if not each.is_boundary]
        policies += inputs.given_policies(call, "PolicyInputList")
        boundaries = inputs.given_policies(call, "PermissionsBoundaryPolicyInputList")
        boundaries = boundaries or [each for each in stored if each.is_boundary]
        if len(boundaries) > 1:
            raise InvalidInput("Only one permissions boundary can be simulated.")
        self._caller = replace(
            inputs.simulated_caller(call, identity),
            policies=tuple(each.policy for each in policies),
            boundary=boundaries[0].policy if boundaries else None,
            condition_keys=inputs.context_entries(call),
        )
        if (
            "ResourceOwner" in parameters
            and account_of(parameters["ResourceOwner"]) != self._caller.account_id
        ):
            raise InvalidInput("ResourceOwner must be the caller's account.")
        sources = policies + boundaries
        self._resource_policy = None
        if (text := parameters.get("ResourcePolicy")) is not None:
            self._resource_policy = inputs.given_policy(text, PolicyKind.RESOURCE, "ResourcePolicy")
            sources.append(Source(self._resource_policy, "resource"))
        self._resources: list[str] = parameters.get("ResourceArns") or ["*"]
        self._references = {
            statement: {
                "SourcePolicyId": source.policy.name,
                "SourcePolicyType": source.type,
                "StartPosition": {"Line": start.line, "Column": start.column},
                "EndPosition": {"Line": end.line, "Column": end.column},
            }
            for source in sources
            for statement, (start, end) in statement_positions(source.policy).items()
        }
        size = _WORK_PER_RESULT + sum(len(source.policy.text) for source in sources)
        values = max([1, *map(_weight, self._caller.condition_keys.values())])
        self.work_per_action = size * values * _weight(tuple(self._resources))

    def result(self, action: str) -> Result:
        """Return one EvaluationResult: the strictest decision over all resources, and that of each."""
        resources = self._resources
        found = [
            explain(self._caller, action, each, empty_context, self._resource_policy)
            for each in resources
        ]
        result = {
            "EvalActionName": action,
            "EvalResourceName": resources[0] if len(resources) == 1 else "*",
            **self._summary("EvalDecision", found),
        }
        if resources != ["*"]:
            result["ResourceSpecificResults"] = [
                {"EvalResourceName": resource, **self._summary("EvalResourceDecision", [each])}
                for resource, each in zip(resources, found, strict=True)
            ]
        return result

    def _summary(self, decision_member: str, found: list[Explanation]) -> Result:
        verdict = min(map(_verdict, found), key=("explicitDeny", "implicitDeny", "allowed").index)
        deciding = (
            one.statement for each in found if _verdict(each) == verdict for one in each.deciding
        )
        summary: Result = {
            decision_member: verdict,
            "MatchedStatements": [self._references[each] for each in dict.fromkeys(deciding)],
            "MissingContextValues": list(
                dict.fromkeys(key for each in found for key in each.missing_keys)
            ),
        }
        if self._caller.boundary is not None:
            summary["PermissionsBoundaryDecisionDetail"] = {
                "AllowedByPermissionsBoundary": all(each.is_within_boundary for each in found)
            }
        return summary


def _verdict(explanation: Explanation) -> str:
    if explanation.decision.is_allowed:
        return "allowed"
    return "explicitDeny" if explanation.decision.is_explicit_deny else "implicitDeny"


def _weight(value: ContextValue) -> int:
    texts = (value,) if isinstance(value, str) else value or ()
    return sum(1 + len(text) // _CHARACTERS_PER_VALUE for text in texts)


HANDLERS: Final[Mapping[str, Handler]] = {
    "SimulatePrincipalPolicy": _simulate_principal,
    "SimulateCustomPolicy": _simulate_custom,
    "GetContextKeysForPrincipalPolicy": _keys_of_principal,
    "GetContextKeysForCustomPolicy": _keys_of_custom,
}
