"""The chart without a cluster: helm lint, the schema, and the objects that the values give."""

import json
import re
from pathlib import Path
from typing import Any

import manual
from commands import expect_rejection, shell
from parts.waiting import expect

CHART = "dist/helm/homing"
MAIL_PORTS = {110, 143, 465, 587, 993, 995, 4190}
ADMINISTRATORS = [{"podSelector": {"matchLabels": {"app": "admin"}}}]
# On top of the page's values, these take every branch of the templates that the page does not.
OTHER_VALUES = {
    "replicas": 5,
    "image": {"digest": f"sha256:{'0' * 64}", "pullSecrets": [{"name": "registry"}]},
    "backends": {"servers": ["name:imap.example.org@old"], "tls": {"caSecret": "ca", "name": "imap.example.org"}},
    "protocols": {"pop3": True, "submission": True, "managesieve": True},
    "service": {
        "annotations": {"a": "b"},
        "loadBalancerClass": "a/b",
        "loadBalancerSourceRanges": ["192.0.2.0/24"],
        "nodePorts": {"imaps": 30043},
        "healthCheckNodePort": 30044,
    },
    "serviceAccount": {"create": True, "annotations": {"a": "b"}, "automount": True},
    "fenceCommand": {"script": "#!/bin/sh\nexit 1\n", "secretName": "ipmi"},
    "storageCheck": {"user": "health@example.org", "passwordSecret": "health"},
    "hooks": {"podAnnotations": {"a": "b"}, "podLabels": {"a": "hook"}},
    "commonLabels": {"team": "mail", "a": "common", "app.kubernetes.io/name": "ignored"},
    "dnsPolicy": "ClusterFirst",
    "dnsConfig": {"options": [{"name": "ndots", "value": "2"}]},
    "doveadm": {"enabled": True, "allow": ["10.244.0.0/16"], "from": ADMINISTRATORS, "passwordSecret": "doveadm"},
    "quotaStatus": {"enabled": True, "allow": ["fd00::/64"], "from": ADMINISTRATORS},
    "ring": {"existingSecret": "own-ring"},
    "http": {"existingSecret": "own-http"},
    "serviceMonitor": {"labels": {"release": "prometheus"}},
    "alerts": {"labels": {"release": "prometheus"}},
    "settings": {"user_table_limit": 20000000, "mail_master_logins": False, "login_trusted_networks": ["10.5.0.2"]},
    "extraConfig": '[[health_check]]\nprotocol = "imap"\ninterval = "5 s"\n',
    "antiAffinity": "required",
    "nodeSelector": {"a": "b"},
    "tolerations": [{"operator": "Exists"}],
    "priorityClassName": "mail",
    "podAnnotations": {"a": "b"},
    "podLabels": {"a": "b"},
    "extraEnv": [{"name": "A", "value": "b"}],
    "extraVolumes": [{"name": "map", "configMap": {"name": "map"}}],
    "extraVolumeMounts": [{"name": "map", "mountPath": "/etc/homing-map"}],
    "persistence": {"storageClass": "fast"},
    "ipv6": True,
}
ALL_VALUES = "-f values.yaml -f other-values.json"
# Wrong values, and a part of the error.
REJECTED = {
    "backends.service=": "no backends",
    "replicaCount=3": "replicaCount",
    "backends.tls.verfy=false": "verfy",
    "replicas=three": "replicas",
    "protocols.imap=false": "no protocol",
    "protocols.lmtp=true": "lmtp",
    "lmtp.enabled=true": "lmtp.allow is empty",
    "lmtp.enabled=true,lmtp.allow={10.244.0.0/16}": "lmtp.from is empty",
    "lmtp.allow={postfix}": "allow",
    "doveadm.enabled=true,doveadm.allow={10.244.0.0/16},networkPolicy.enabled=false": "doveadm needs a password",
    "serviceMonitor.enabled=true": "http.from is empty",
    "settings.director_servers=10.1.0.2": "director_servers",
    "service.nodePorts.smtp=30025": "smtp",
    "service.nodePorts.pop3=30110": "a protocol that is off",
    "service.type=ClusterIP,service.nodePorts.imap=30143": "has no node ports",
    "service.type=NodePort,service.healthCheckNodePort=30044": "needs service.type LoadBalancer",
    "storageCheck.user=health": "needs both user and passwordSecret",
    "fenceCommand.script=poweroff": "names no interpreter",
}


def render(values: str) -> dict[str, Any]:
    """The chart's objects, by KIND/NAME."""
    # kubectl only converts YAML to JSON here. It writes one object after the other.
    text = shell(f"helm template mail {CHART} {values} | kubectl annotate --local -f - -o json test=yes")
    objects = json.loads("[" + text.replace("\n}\n{", "\n},{") + "]")
    return {f"{item['kind']}/{item['metadata']['name']}": item for item in objects}


def pod_template(objects: dict[str, Any]) -> Any:
    return objects["StatefulSet/mail-homing"]["spec"]["template"]


def configuration(objects: dict[str, Any]) -> str:
    """The file that the proxies read, with their list in the place of its variable."""
    text: str = pod_template(objects)["metadata"]["annotations"]["homing/config"]
    return text.replace("${RING_PROXIES}", objects["ConfigMap/mail-homing"]["data"]["proxies"])


def ports_open_to_all(policy: dict[str, Any]) -> set[int]:
    """A rule without peers admits everybody."""
    return {port["port"] for rule in policy["spec"]["ingress"] if not rule.get("from") for port in rule["ports"]}


def check_defaults() -> None:
    objects = render("--set backends.service=dovecot")
    settings = configuration(objects)
    expect("director_fencing = true" in settings and settings.count("name:") == 3, "not three fenced proxies")
    for trust in ["_networks", "lmtp", "doveadm", "admin"]:
        expect(trust not in settings, f"the default configuration has {trust}")
    expect(ports_open_to_all(objects["NetworkPolicy/mail-homing"]) == {143, 993}, "the NetworkPolicy admits too much")
    expect(objects["PodDisruptionBudget/mail-homing"]["spec"]["maxUnavailable"] == 1, "a drain may take two proxies")


def check_all_values() -> None:
    objects = render(ALL_VALUES)
    public = {port["port"] for port in objects["Service/mail-homing"]["spec"]["ports"]}
    expect(public == MAIL_PORTS, f"the public Service has the ports {public}")
    expect(ports_open_to_all(objects["NetworkPolicy/mail-homing"]) == MAIL_PORTS, "the NetworkPolicy admits too much")
    expect(not any(name.startswith("Secret/") for name in objects), "a Secret is made beside the existing ones")
    pod = pod_template(objects)["spec"]
    secrets = {source["secret"]["name"] for source in pod["volumes"][0]["projected"]["sources"] if "secret" in source}
    expect(secrets == {"own-ring", "own-http", "mail-tls", "ca", "doveadm", "health"}, f"the pods mount {secrets}")
    rules = [rule for group in objects["PrometheusRule/mail-homing"]["spec"]["groups"] for rule in group["rules"]]
    shipped = (manual.DIST / "prometheus/homing-alerts.yml").read_text()
    expect(len(rules) == shipped.count("- alert:"), "the PrometheusRule lacks alerts")
    own = configuration(render("-f values.yaml --set settings.backends=10.2.0.11"))
    expect("srv:" not in own and "backend_auto_add" in own, "settings.backends does not replace the chart's list")


def check_storage_check() -> None:
    for values, count in [(ALL_VALUES, 2), (f"{ALL_VALUES} --set extraConfig=", 5)]:
        settings = configuration(render(values))
        expect(settings.count("[[health_check]]") == count, f"not {count} health checks: {settings}")
        expect('health/password"\nfailover = false' in settings, "an untried storage check causes failovers")
        expect('"storage"\ninterval = "20 s"\ntimeout = "20 s"' in settings, "a short stall fails the storage check")


def check_usual_values() -> None:
    objects = render(f"{ALL_VALUES} --is-upgrade --set nameOverride=front")
    for name, item in objects.items():
        expect("/mail-front" in name, f"{name} ignores nameOverride")
        expect(item["metadata"]["labels"]["team"] == "mail", f"{name} ignores commonLabels")
    proxies = objects["StatefulSet/mail-front"]["spec"]
    selector = proxies["selector"]["matchLabels"]
    expect(selector == {"app.kubernetes.io/name": "front", "app.kubernetes.io/instance": "mail"}, f"selects {selector}")
    expect(proxies["volumeClaimTemplates"][0]["metadata"] == {"name": "state"}, "the immutable claims have changed")
    labels = proxies["template"]["metadata"]["labels"]
    expect(labels.items() >= (selector | {"team": "mail", "a": "b"}).items(), f"the pods have the labels {labels}")
    for hook in ["Pod/mail-front-check", "Pod/mail-front-test"]:
        expect(not objects[hook]["metadata"]["labels"].items() >= selector.items(), f"{hook} counts as a proxy")
        expect(objects[hook]["metadata"]["labels"]["a"] == "hook", f"{hook} ignores hooks.podLabels")
    pod = proxies["template"]["spec"]
    expect(f"ServiceAccount/{pod['serviceAccountName']}" in objects, "the pods' account is not made")
    expect(pod["dnsConfig"] == OTHER_VALUES["dnsConfig"], "the pods ignore dnsConfig")
    ports = objects["Service/mail-front"]["spec"]["ports"]
    fixed = {port["port"]: port["nodePort"] for port in ports if "nodePort" in port}
    expect(fixed == {993: 30043}, f"the node ports are {fixed}")


def check_revisions() -> None:
    objects = render(ALL_VALUES)
    expect(objects == render(ALL_VALUES), "two renderings differ despite existing Secrets")
    expect(pod_template(objects) == pod_template(render(f"{ALL_VALUES} --set replicas=4")), "scaling restarts the pods")


def check_pages() -> None:
    (container,) = pod_template(render("-f values.yaml"))["spec"]["containers"]
    expect(container["image"] == manual.IMAGE, f"the guide pushes {manual.IMAGE}, and not {container['image']}")
    readme = Path(CHART, "README.md").read_text()
    expect(manual.INSTALL in readme, "the README installs in another way than the guide")
    for name in re.findall(r"^(\w+):", Path(CHART, "values.yaml").read_text(), re.MULTILINE):
        expect(f"`{name}`" in readme, f"the README lacks the value {name}")


def write_values() -> None:
    """Into the working directory."""
    Path("values.yaml").write_text(manual.VALUES)
    Path("other-values.json").write_text(json.dumps(OTHER_VALUES))


def check_chart() -> None:
    for values in ["--set backends.service=dovecot", "-f values.yaml", ALL_VALUES]:
        shell(f"helm lint --strict {CHART} {values}")
    for values, error in REJECTED.items():
        expect_rejection(f"helm template mail {CHART} --set backends.service=dovecot --set '{values}'", error)
    check_defaults()
    check_all_values()
    check_storage_check()
    check_usual_values()
    check_revisions()
    check_pages()
