/** A real guest's card on a network, through the command line: from the choice of its host until nothing of it is left. */
import test from 'ava'
import { until } from '../../e2e/support.ts'
import { openSites, type Sites } from '../../lab/sites.ts'

const STATE =
  'ip -4 -br address; ip rule; /usr/sbin/nft list ruleset; cat /proc/sys/net/ipv4/ip_forward; ls /run | grep godwit-routers'
const FETCH = 'wget -qO- www.example.test'

let sites: Sites
const untouched = new Map<string, string>()
const sh = async (host: string, line: string): Promise<string> => (await sites.machine(host).sh(line)).out
const inWeb = async (line: string): Promise<string> => (await sites.inGuest('web', line)).out.trim()

/** Whatever its exit status is. */
async function said(host: string, line: string): Promise<string> {
  const { err, out } = await sites.mesh.godwit(sites.peer(host), line.split(' '), { limitMs: 120_000 })
  return out + err
}
const says = (host: string, line: string, pattern: RegExp): Promise<unknown> =>
  until(`${line} to say ${pattern}`, async () => pattern.test(await said(host, line)), 90_000)

const isAsBefore = (host: string): Promise<unknown> =>
  until(`${host} to be as before`, async () => (await sh(host, STATE)) === untouched.get(host), 30_000)

test.before(async () => {
  sites = await openSites({ hosts: { hill: [] } })
  for (const host of ['tower', 'quay'])
    untouched.set(host, await sh(host, `echo 0 >/proc/sys/net/ipv4/ip_forward; ${STATE}`))
  await sites.godwit('tower', 'network create shop --subnet 10.77.0.0/16 --default deny')
  await sites.createGuest('tower', 'web', '--nic shop --health http:80/ --health-interval 1s')
  await sites.importImage('quay')
})
test.after.always(() => sites.close())

test.serial(
  'the guest has names, the internet and its MTU, passes its check, and its QEMU is confined',
  async (t) => {
    t.is(await inWeb(FETCH), '11.0.1.10')
    t.regex(await inWeb('nslookup -type=a web.town.internal'), /Address: 10\.77\./)
    t.is(await inWeb('ip link set eth0 mtu 1500; cat /sys/class/net/eth0/mtu'), '1300')
    await sites.godwit('tower', 'wait vm/web --for healthy')
    await says('tower', 'top --filter kind=vm -o json', /"receivedBytesPerSecond": ?[1-9]/)
    const status = await sh('tower', `cat /proc/$(cat ${sites.peer('tower').folder}/machines/*/pid)/status`)
    t.regex(status, /^Uid:\s+[1-9].*^CapEff:\s+0+$/ms)
  },
)

test.serial('it goes on from the memory of a snapshot', async (t) => {
  const boot = await inWeb('cat /proc/sys/kernel/random/boot_id')
  await sites.godwit('tower', 'vm snapshot create web warm --memory')
  await sites.godwit('tower', 'vm snapshot restore web warm --yes')
  t.is(await inWeb(`cat /proc/sys/kernel/random/boot_id; ${FETCH}`), `${boot}\n11.0.1.10`)
})

test.serial('doctor finds a firewall, and its advice works', async (t) => {
  await sh(
    'tower',
    `/usr/sbin/nft 'table inet wall { chain pass { type filter hook forward priority 0; policy drop; }; }'`,
  )
  const next = /^networks: (nft .*)/m.exec(await said('tower', 'doctor'))?.[1]
  t.truthy(next)
  await sh('tower', `PATH=/usr/sbin; ${next}`)
  t.regex(await said('tower', 'doctor'), /no firewall drops/)
  t.is(await inWeb(FETCH), '11.0.1.10')
  await sh('tower', '/usr/sbin/nft delete table inet wall')
})

test.serial('a host whose LAN overlaps is refused', async (t) => {
  await sh('quay', 'ip address add 10.77.9.9/24 dev lo')
  t.regex(await said('tower', 'vm move web --to quay'), /10\.77\.9\.9\/24, which overlaps network shop/)
  const create = 'vm create db --image small --memory 128MiB --nic shop --dry-run'
  await says('quay', create, /overlaps network shop/)
  await sh('quay', 'ip address delete 10.77.9.9/24 dev lo')
  await says('quay', create, /^(?!.*overlaps)/s)
})

test.serial('a start without a router fails with the reason, which other sites see too', async (t) => {
  // The mount is that machine's alone.
  await sh('quay', 'mount --bind /bin/false /usr/sbin/dnsmasq')
  t.regex(
    await said('quay', 'vm create db --image small --memory 128MiB --nic shop'),
    /network shop: .*dnsmasq/,
  )
  await says('tower', 'status', /A network fails on harbour\/quay/)
  await sites.godwit('quay', 'vm delete db --yes --force')
  await sh('quay', 'umount /usr/sbin/dnsmasq')
  await isAsBefore('quay')
})

test.serial('it moves with a check; a peer that leaves and a deleted network leave nothing', async (t) => {
  await sites.godwit('tower', 'vm move web --to quay --check tcp:7')
  t.is(await inWeb(FETCH), '11.0.0.2')
  await sites.godwit('quay', 'leave --force --yes')
  await isAsBefore('quay')
  await sites.godwit('tower', 'network delete shop --force --yes')
  await isAsBefore('tower')
})
