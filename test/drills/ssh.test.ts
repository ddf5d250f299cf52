/** `vm ssh` and `vm forward` to a real sshd behind NAT, from an operator's laptop, through a card of each kind. It needs root. */
import { appendFileSync, readFileSync } from 'node:fs'
import { join } from 'node:path'
import test from 'ava'
import { must, type Ran, type RunOptions, until } from '../e2e/support.ts'
import { allowingBridges } from '../lab/bridged-server.ts'
import { openSites, type Sites } from '../lab/sites.ts'

/** Several windows of a stream. */
const TEXT = 'seventeen letters'.repeat(60_000)
let sites: Sites
const file = (name: string): string => join(sites.mesh.folder, name)

function atLaptop(line: string, options: RunOptions = {}): Promise<Ran> {
  const laptop = { ...sites.peer('tower'), config: '/dev/null', prefix: sites.machine('hill/client').prefix }
  const env = { GODWIT_OPERATOR_FILE: file('operator.json') }
  return sites.mesh.godwit(laptop, line.split(' '), { env, limitMs: 600_000, ...options })
}

const ssh = (vm: string, checking: string, command: string): string =>
  `vm ssh root@${vm} -- -F /dev/null -i ${file('key')} -oUserKnownHostsFile=${file('known')} -oStrictHostKeyChecking=${checking} ${command}`

test.before(async (t) => {
  t.timeout(600_000)
  sites = await openSites({ forms: false, peer: { operators: true } })
  const quay = sites.machine('quay')
  await quay.spawn(...allowingBridges(sites.mesh), 'true').stdout.toArray()
  await quay.sh(`ssh-keygen -q -t ed25519 -N '' -f ${file('key')}
    ip link add br0 up type bridge; ip address add 192.168.77.1/24 dev br0`)
  await sites.mesh.form(...sites.mesh.peers)
  await sites.godwit('tower', 'network create shop --subnet 10.77.0.0/16')
  const { token } = await sites.mesh.ask<{ token: string }>(sites.peer('tower'), 'token.create-operator', {
    rights: { role: 'admin' },
    expiryMs: 600_000,
  })
  await until('the login', async () => (await atLaptop('login', { input: token })).code === 0)
})
test.after.always(() => sites.close())

for (const [vm, nic] of Object.entries({ plain: 'user', bridged: 'bridge=br0', routed: 'shop' }))
  test.serial(`a guest with --nic ${nic}`, async (t) => {
    t.timeout(600_000)
    await sites.createGuest('quay', vm, `--nic ${nic}`)
    if (vm === 'bridged')
      must(await sites.inGuest(vm, 'killall udhcpc; ip address add 192.168.77.10/24 dev eth0'))
    must(
      await sites.inGuest(vm, `echo '${readFileSync(file('key.pub'), 'utf8')}' >/root/.ssh/authorized_keys`),
    )
    const ran = await atLaptop(`--peer tower ${ssh(vm, 'accept-new', 'cat; exit 3')}`, { input: TEXT })
    t.deepEqual([ran.code, ran.out === TEXT], [3, true], ran.err)
    const echoed = must(await atLaptop(`--peer tower vm forward ${vm} 7 --stdio`, { input: TEXT }))
    t.is(echoed.out.length, TEXT.length)
    const refused = await atLaptop(`--peer tower vm forward ${vm} 9 --stdio`)
    t.regex(refused.err, /port 9 of \w+ cannot be reached: connection refused/)
    t.notRegex((await sites.machine('quay').sh('ss -ltn')).out, /127\.47/)
    if (vm !== 'bridged') {
      const listening = Promise.withResolvers<Buffer>()
      void atLaptop(`--peer tower vm forward ${vm} 0:80`, {
        onStart: ({ stdout }) => stdout?.once('data', listening.resolve),
      })
      const url = `http://${String(await listening.promise).trim()}`
      const script = `Promise.all(Array.from({ length: 8 }, () => fetch("${url}"))).then((all) => console.log(all.every(({ ok }) => ok)))`
      const fetches = async (): Promise<void> =>
        void t.like(await sites.machine('hill/client').sh(`${process.execPath} -e '${script}'`), {
          out: 'true\n',
          err: '',
        })
      await fetches()
      const open = atLaptop(`--peer tower ${ssh(vm, 'yes', 'echo in; sleep 1000')}`)
      await sites.importImage('mast')
      await sites.godwit('quay', `vm move ${vm} --to hill --mode live`)
      await fetches()
      t.like(await open, { code: 255, out: 'in\n' })
      t.is((await sites.godwit('quay', ssh(vm, 'yes', 'echo known'))).out, 'known\n')
    }
    await sites.godwit('tower', `vm stop ${vm === 'bridged' ? 'harbour' : 'hill'}/${vm} --kill`)
    t.regex((await atLaptop(`--peer tower vm ssh ${vm}`)).err, /the VM is off/)
  })

test.serial('a host that keeps its guests for its own site refuses both', async (t) => {
  const quay = sites.peer('quay')
  await sites.mesh.end(quay, 'SIGTERM')
  appendFileSync(quay.config, 'guestAccess: site\n')
  await sites.mesh.up(quay)
  for (const line of ['vm ssh bridged', 'vm forward bridged 0:80'])
    await until(`${line} to be denied`, async () => (await atLaptop(`--peer tower ${line}`)).code === 3)
  t.pass()
})
