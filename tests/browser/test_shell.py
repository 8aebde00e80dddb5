"""The calls that pages make through `api.js`."""


def test_calls_of_iam_carry_lists_and_any_text(console):
    page = console.open("nowhere")
    console.allow_refusals()
    found = page.evaluate(
        """async (text) => {
            const { iam, sts } = await import("./api.js");
            await iam("CreateUser", { UserName: "shell", Tags: [{ Key: "a", Value: "日本語 1+1" }] });
            const trust = { Effect: "Allow", Action: "sts:AssumeRole", Principal: { AWS: "000000000000" } };
            const AssumeRolePolicyDocument = JSON.stringify({ Statement: [trust] });
            await iam("CreateRole", { RoleName: "shell", Description: text, AssumeRolePolicyDocument });
            return [
                (await iam("ListUserTags", { UserName: "shell" })).Tags,
                (await iam("GetRole", { RoleName: "shell" })).Role.Description,
                await iam("GetUser", { UserName: "nobody" }).catch((error) => error.code),
                (await sts("GetCallerIdentity")).Arn,
            ];
        }""",
        "<b>&amp; 'é\"",
    )
    tags = [{"Key": "a", "Value": "日本語 1+1"}]
    assert found == [tags, "<b>&amp; 'é\"", "NoSuchEntity", "arn:aws:iam::000000000000:root"]


def test_the_results_of_metrics_have_the_points_of_all_pages(console):
    found = console.open("nowhere").evaluate(
        """async () => {
            const { cloudwatch, metricResults } = await import("./api.js");
            const [Namespace, MetricName, EndTime] = ["Shell", "paged", Date.now() / 1000];
            const MetricData = [1, 2, 3].map((Value) => ({ MetricName, Value, Timestamp: EndTime - 120 * Value }));
            await cloudwatch("PutMetricData", { Namespace, MetricData });
            const query = { Id: "m", MetricStat: { Metric: { Namespace, MetricName }, Period: 60, Stat: "Sum" } };
            const span = { StartTime: EndTime - 600, EndTime };
            return metricResults({ MetricDataQueries: [query], ...span, MaxDatapoints: 1 });
        }"""
    )
    assert [each["Values"] for each in found] == [[1, 2, 3]]
