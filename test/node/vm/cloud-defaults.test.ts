/** The script that installs the guest agent, run with stand-ins for all the programs of a guest. */
import { execFileSync } from 'node:child_process'
import { mkdtempSync, readFileSync, rmSync, writeFileSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import test from 'ava'
import { defaultUserData, defaultUserIn } from '../../../node/vm/user-data/cloud-defaults.ts'

const userData = defaultUserData('debian', 'secret')
const scratch = mkdtempSync(join(tmpdir(), 'godwit-agent-'))
test.after.always(() => rmSync(scratch, { recursive: true }))

/** Returns the script's log in a guest that has these programs, each with its exit status. */
function logWith(programs: Record<string, number>): string {
  const folder = mkdtempSync(join(scratch, 'guest-'))
  for (const [name, status] of Object.entries({ sleep: 0, rm: 0, ...programs }))
    writeFileSync(join(folder, name), `#!/bin/sh\necho ${name} "$@"; exit ${status}\n`, { mode: 0o755 })
  const script = userData.slice(userData.indexOf('#!')).replace('/var/log', folder)
  execFileSync('/bin/sh', ['-c', `${script}wait`, 'script'], { env: { PATH: folder } })
  return readFileSync(join(folder, 'godwit-agent.log'), 'utf8')
}

test('the script installs and starts the agent, and stays for the next boot if it cannot', (t) => {
  t.regex(logWith({ 'apt-get': 0, systemctl: 0 }), /install .*-agent\nsystemctl start .*\nrm script\n$/)
  t.regex(logWith({ apk: 0, 'rc-update': 0, 'rc-service': 0 }), /apk add[^]*-agent start\nrm script\n$/)
  t.notRegex(logWith({ 'qemu-ga': 0, dnf: 0, systemctl: 0 }), /dnf install/)
  t.notRegex(logWith({ 'apt-get': 100, systemctl: 0 }), /rm script/)
})

test('only the default user data names a user for `vm ssh`', (t) => {
  t.is(defaultUserIn(userData), 'debian')
  t.is(defaultUserIn('#cloud-config\nuser: anna\n'), undefined)
})
