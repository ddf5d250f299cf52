#!/usr/bin/python
"""An Ansible module for one VM. It runs the godwit command, and leaves the comparison of specs to `godwit apply`."""

DOCUMENTATION = r"""
module: godwit_vm
short_description: Create, change, start, stop and delete a Godwit VM
description:
  - Run this module on a host of the mesh, or on a machine that has logged in with C(godwit login).
  - It supports check mode and diff mode. It never restarts a VM, so new hardware waits for the VM's next start.
author: The Godwit project
options:
  name:
    description: The name of the VM.
    type: str
    required: true
  site:
    description: The site of the VM. Names are unique only within a site.
    type: str
    required: true
  state:
    description:
      - C(present) creates and starts a missing VM, and neither starts nor stops an existing VM.
      - C(started) and C(stopped) also set the power state, and wait for it.
      - C(absent) deletes the VM with its disks.
    type: str
    choices: [present, started, stopped, absent]
    default: present
  spec:
    description:
      - The other keys of the VM's document for C(godwit apply). C(godwit schema vm) lists them.
      - Give the whole spec, because a key that you remove returns to its default. Without a spec, the VM must exist.
      - Ansible logs the spec, so passwords belong in I(user_data) or I(secrets).
    type: dict
  user_data:
    description: The cloud-init user data. It is not logged, and cannot change after the VM is created.
    type: str
  secrets:
    description: The values for C(${secret.NAME}) in I(user_data), by name. They are not logged, and only a new VM reads them.
    type: dict
  overwrite:
    description:
      - Undo manual changes to the VM, also in keys that I(spec) omits, such as its backup schedule.
      - Otherwise a manual change stays with a warning, and the task fails if I(spec) has changed the same key.
    type: bool
    default: false
  kill:
    description: With I(state=stopped), power the VM off without a shutdown of the guest.
    type: bool
    default: false
  timeout:
    description: How many seconds each command may wait. By default, each command has its usual timeout.
    type: int
  executable:
    description: The name or path of the godwit command.
    type: path
    default: godwit
"""

EXAMPLES = r"""
- name: Run the wiki
  godwit_vm:
    name: wiki
    site: harbour
    state: started
    spec: { memory: 1GiB, disks: [{ image: debian-13 }], nics: [{ kind: user }] }
    user_data: |
      #cloud-config
      password: ${secret.login}
    secrets: { login: "{{ vault_wiki_password }}" }

- name: Delete the wiki with its disks
  godwit_vm: { name: wiki, site: harbour, state: absent }
"""

RETURN = r"""
vm:
  description: The VM as in C(godwit vm list -o json), or null if it does not exist. Check mode returns the unchanged VM.
  returned: success
  type: dict
  sample: { name: wiki, site: harbour, host: quay, state: running, cpus: 1, memoryMiB: 1024 }
notes:
  description: The remarks of C(godwit apply), for example that a change waits for the next start.
  returned: success
  type: list
  elements: str
error:
  description: Godwit's error, with the fields C(code), C(message), C(next) and C(details).
  returned: when a command reports an error
  type: dict
"""

import json
import re

from ansible.module_utils.basic import AnsibleModule


class Task:
    def __init__(self, module):
        self.module = module
        self.params = module.params
        self.name = self.params["name"]
        self.site = self.params["site"]
        self.result = {"changed": False, "notes": []}
        self.diff = {"before": {}, "after": {}}

    def run(self):
        """Brings the VM into the wanted state, and returns the VM."""
        state = self.params["state"]
        if state == "absent":
            vm = self.find()
            if vm is not None:
                self.change(vm, "absent", ["vm", "delete", "--yes"])
            return vm if self.module.check_mode else None
        if self.params["spec"] is not None and self.apply() == "create":
            return None if self.module.check_mode else self.find()
        vm = self.find()
        if vm is None:
            self.fail("the VM does not exist; give a spec to create it")
        if vm.get("deleting"):
            self.fail("the VM is being deleted")
        if state == "present":
            return vm
        if vm["hostState"] not in ("alive", "suspect", "asleep"):
            self.fail(f"the state of the VM is not known, because its host {vm['host']} is {vm['hostState']}")
        wanted = "running" if state == "started" else "stopped"
        # A VM that moves, or that sleeps until it is needed, returns to its wanted state without a command.
        if vm["wanted"] == wanted and vm["state"] in (wanted, "moving", "asleep"):
            return vm
        stop = ["vm", "stop", "--kill"] if self.params["kill"] else ["vm", "stop"]
        return self.change(vm, wanted, ["vm", "start"] if state == "started" else stop)

    def apply(self):
        """Applies the spec, and returns the action that `godwit apply` reports."""
        document, variables = self.document()
        words = ["apply", "--file=-", "--yes"]
        if self.params["overwrite"]:
            words.append("--overwrite")
        if self.module.check_mode:
            words.append("--dry-run")
        (entry,) = self.must(self.godwit(words, data=json.dumps(document), environ_update=variables))["items"]
        self.result.update(changed=entry["action"] in ("create", "update"), notes=entry["notes"])
        if entry["error"] is not None:
            self.must(entry["error"])
        if entry["action"] == "create":
            self.record("state", "absent", "running" if document.get("start", True) else "stopped")
        for each in entry["differences"]:
            key, live, wanted = each["key"], each["live"], each["file"]
            text = f"{key} is {json.dumps(live)} after a manual change, and the task says {json.dumps(wanted)}"
            if each["kind"] == "change":
                self.record(key, live, wanted)
            elif each["kind"] != "drift":
                self.fail(f"{text}; set overwrite: true to take the task's value")
            elif key != "state":
                self.module.warn(f"{self.site}/{self.name}: {text}")
                if key == "site":
                    self.site = live
        return entry["action"]

    def document(self):
        """Returns the document for `godwit apply`, and the environment variables that carry its secrets."""
        document = with_numbers(self.params["spec"])
        for key in ("cloudInit", "secrets"):
            if not isinstance(document.get(key, {}), dict):
                self.fail(f"spec.{key} must be a map")
        if "userData" in document.get("cloudInit", {}) or "cloudInit.userData" in document:
            self.fail("move spec.cloudInit.userData to the option user_data, because Ansible logs the spec")
        for key, value in (("vm", self.name), ("site", self.site)):
            if str(document.setdefault(key, value)) != value:
                self.fail(f"spec.{key} must be {value}, or be left out")
        if self.params["state"] != "present":
            document["start"] = self.params["state"] == "started"
        if self.params["user_data"] is not None:
            document["cloudInit"] = {**document.get("cloudInit", {}), "userData": self.params["user_data"]}
        variables = {}
        for name, value in (self.params["secrets"] or {}).items():
            if not isinstance(value, str):
                self.fail(f"the secret {name} must be a string")
            variable = f"VM_SECRET_{len(variables)}"
            variables[variable] = value
            document["secrets"] = {**document.get("secrets", {}), name: {"env": variable}}
        return document, variables

    def find(self):
        """Returns the VM, or None if its site has answered that there is no such VM."""
        answer = self.godwit(["vm", "show"], f"{self.site}/{self.name}")
        # The error has `silent` if the site did not answer, and `check` if the VM has moved to another site.
        if answer.get("code") == "NOT_FOUND" and not answer["details"].keys() & {"silent", "check"}:
            sites = [site["name"] for site in self.must(self.godwit(["site", "list"]))["items"]]
            if self.site not in sites:
                self.fail(f"there is no site {self.site}; the sites are {', '.join(sites)}")
            return None
        shown = self.must(answer)["item"]
        # While commands are queued for an unreachable site, `vm show` prints the VM as it was last seen.
        if "queued" in shown:
            self.fail(f"site {self.site} does not answer")
        if shown["vm"]["name"] != self.name:
            self.fail(f"this matches the id of the VM {shown['vm']['name']}; give the name of a VM")
        return shown["vm"]

    def change(self, vm, state, words):
        """Runs the command that gives the VM a new state, unless this is check mode."""
        self.record("state", vm["state"], state)
        if not self.module.check_mode:
            vm = self.must(self.godwit(words, f"{vm['site']}/{vm['id']}"))["item"]
        self.result["changed"] = True
        return vm

    def record(self, key, before, after):
        for side, value in (("before", before), ("after", after)):
            if value is not None:
                self.diff[side][key] = value

    def godwit(self, words, *names, **options):
        """Runs a command without a shell, and returns its answer or its error. No name after `--` is read as a flag."""
        command = [self.params["executable"], *words, "--json=1"]
        if self.params["timeout"] is not None:
            command.append(f"--timeout={self.params['timeout']}s")
        status, out, err = self.module.run_command([*command, "--", *names], expand_user_and_vars=False, **options)
        try:
            return json.loads(out or err.strip().split("\n")[-1])
        except ValueError:
            self.fail(f"godwit {' '.join(words)} printed no JSON, and exited with {status}: {err.strip()}")

    def must(self, answer):
        """Returns the answer, or ends the task if the answer is an error."""
        if answer["kind"] == "error":
            self.fail(answer["message"] + (f"; try: {answer['next']}" if answer["next"] else ""), error=answer)
        return answer

    def fail(self, message, **more):
        self.module.fail_json(msg=f"{self.site}/{self.name}: {message}", **self.result, **more)


def with_numbers(value):
    """Restores the numbers that Ansible's templates turn into strings. Where Godwit expects text, it accepts a number too."""
    if isinstance(value, dict):
        return {key: with_numbers(each) for key, each in value.items()}
    if isinstance(value, list):
        return [with_numbers(each) for each in value]
    return int(value) if isinstance(value, str) and re.fullmatch("0|[1-9][0-9]{0,14}", value) else value


def main():
    module = AnsibleModule(
        argument_spec={
            "name": {"type": "str", "required": True},
            "site": {"type": "str", "required": True},
            "state": {"type": "str", "default": "present", "choices": ["present", "started", "stopped", "absent"]},
            "spec": {"type": "dict"},
            "user_data": {"type": "str", "no_log": True},
            "secrets": {"type": "dict", "no_log": True},
            "overwrite": {"type": "bool", "default": False},
            "kill": {"type": "bool", "default": False},
            "timeout": {"type": "int"},
            "executable": {"type": "path", "default": "godwit"},
        },
        required_by={"user_data": "spec", "secrets": "user_data"},
        supports_check_mode=True,
    )
    task = Task(module)
    vm = task.run()
    module.exit_json(vm=vm, diff=task.diff, **task.result)


if __name__ == "__main__":
    main()
