/** Guests on the LAN of two hosts that have no bridge, and devices that containers share. It needs root. */
import { appendFileSync } from 'node:fs'
import { join } from 'node:path'
import test from 'ava'
import { until } from '../../e2e/support.ts'
import { busyboxImage } from '../../lab/container-images.ts'
import { useOwnGroups } from '../../lab/control-groups.ts'
import { openSites, type Sites } from '../../lab/sites.ts'
import { keepLogs } from '../../faults/kept-logs.ts'

const TEST_MS = 600_000
const STATE = 'ip -4 -br address show eth0; ip route show default'

let sites: Sites
let stem = ''
const sh = async (machine: string, line: string): Promise<string> =>
  (await sites.machine(machine).sh(line)).out
const said = async (line: string): Promise<string> => {
  const { err, out } = await sites.mesh.godwit(sites.peer('tower'), line.split(' '), { limitMs: TEST_MS })
  return out + err
}
const answers = (machine: string, address: string): Promise<unknown> =>
  until(
    `${address} to answer ${machine}`,
    async () => (await sites.machine(machine).sh(`busybox ping -c1 -W1 ${address}`)).code === 0,
  )

test.before(async (t) => {
  t.timeout(TEST_MS)
  useOwnGroups()
  sites = await openSites({
    hosts: { town: ['tower', 'gate'], harbour: [], hill: [] },
    forms: false,
    town: 'ports-kept',
  })
  appendFileSync(sites.peer('gate').config, 'devices: { tun: /dev/net/tun }\n')
  await sites.mesh.form(...sites.mesh.peers)
  stem = sites.lab.address('town', 'tower').replace(/\d+$/, '')
  await sh(
    'town/router',
    `dnsmasq -C /dev/null -p 0 -i br0 -F ${stem}100,${stem}200 -l /run/leases -x /run/dhcp.pid`,
  )
  await sites.godwit('tower', `image import app ${busyboxImage(join(sites.mesh.folder, 'app.tar'))}`)
})
test.afterEach.always((t) => (t.passed ? undefined : t.log(`logs: ${keepLogs(sites.mesh)}`)))
test.after.always(() => sites.close())

test.serial('a VM on the LAN is reached by a client and by its host, also after a live move', async (t) => {
  t.timeout(TEST_MS)
  const before = await sh('tower', STATE)
  await sites.createGuest('tower', 'web', '--nic lan --host tower')
  const address = await sites.addressOf('web')
  t.true(address.startsWith(stem))
  await answers('town/client', address)
  t.true((await said('vm show web')).includes(address))
  await answers('tower', address)
  t.is(await sh('tower', STATE), before)
  const mac = (await sh('tower', 'cat /sys/class/net/eth0/address')).trim()
  t.true((await sh('gate', 'ip neighbour')).includes(mac), 'the LAN still sends to the NIC of the host')
  const boot = (await sites.inGuest('web', 'cat /proc/sys/kernel/random/boot_id')).out
  await sites.godwit('tower', 'vm move web --to gate --mode live --yes')
  for (const machine of ['town/client', 'tower']) await answers(machine, address)
  t.is((await sites.inGuest('web', 'cat /proc/sys/kernel/random/boot_id')).out, boot)
})

test.serial('a container on the LAN gets an address, and a NIC without a bridge refuses rules', async (t) => {
  t.timeout(TEST_MS)
  await sites.godwit('tower', 'run app --image app --nic lan --host tower')
  const address = await sites.addressOf('app')
  for (const machine of ['town/client', 'tower']) await answers(machine, address)
  t.regex(await said('vm rule default app deny'), /no bridge/)
})

test.serial('two containers share a device, and go to the host that offers it', async (t) => {
  t.timeout(TEST_MS)
  for (const name of ['one', 'two']) {
    t.regex(
      (await sites.godwit('tower', `run ${name} --image app --device tun --cap-add NET_ADMIN`)).out,
      /gate/,
    )
    t.is(
      (await sites.inGuest(name, 'tunctl -t tap0 >/dev/null && ls /sys/class/net')).out,
      'eth0\nlo\ntap0\n',
    )
  }
  t.regex(await said('device list'), /tun .*one.*two/)
  t.regex(await said('vm move one --to tower --yes'), /tun/)
  t.regex(await said('run three --image app --device gpu'), /gpu/)
  await sites.godwit('tower', 'project create team')
  t.regex(await said('run three --image app --device tun --project team'), /offeredTo/)
})

test.serial('many containers with large limits fit a small host', async (t) => {
  t.timeout(TEST_MS)
  for (let at = 0; at < 6; at++)
    await sites.godwit(
      'tower',
      `run large-${at} --image app --memory 2GiB --cpus 1.5 --nic none --host tower`,
    )
  t.is((await said('vm list')).match(/large-\d .*running/g)?.length, 6)
})
