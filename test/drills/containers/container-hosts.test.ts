/** Containers on real peers, through the command line: each kind of card, a peer that dies, a move, a crash, and a full disk. */
import { dirname, join } from 'node:path'
import test from 'ava'
import { until } from '../../e2e/support.ts'
import { allowingBridges } from '../../lab/bridged-server.ts'
import { busyboxImage, systemRoot } from '../../lab/container-images.ts'
import { useOwnGroups } from '../../lab/control-groups.ts'
import { openSites, type Sites } from '../../lab/sites.ts'

const SERVE = `#!/bin/sh
trap 'echo stopped; exit' INT
hostname >/tmp/index.html; httpd -h /tmp; echo "serves $GREETING"; sleep 1000000 & wait`
const FETCH = 'timeout 5 wget -qO-'

let sites: Sites
const sh = async (line: string): Promise<string> => (await sites.machine('tower').sh(line)).out.trim()
const inside = async (vm: string, line: string): Promise<string> => (await sites.inGuest(vm, line)).out.trim()
const run = (line: string): Promise<unknown> =>
  sites.godwit('tower', `run --image app --memory 64MiB --disk-size 64MiB ${line}`)

async function said(line: string, input = ''): Promise<string> {
  const { err, out } = await sites.mesh.godwit(sites.peer('quay'), line.split(' '), { input })
  return out + err
}

async function says(line: string, pattern: RegExp): Promise<void> {
  let last = ''
  await until(`${line} to say ${pattern}`, async () => pattern.test((last = await said(line))), 20_000).catch(
    (cause: unknown) => {
      throw new Error(last, { cause })
    },
  )
}

const reaches = (vm: string, other: string): Promise<void> =>
  says(`vm exec ${vm} -- ${FETCH} ${other}`, new RegExp(`^${other}\n`))

test.before(async () => {
  useOwnGroups()
  sites = await openSites({ hosts: { hill: [] }, forms: false })
  const tower = sites.peer('tower')
  const quay = sites.peer('quay')
  await sites
    .machine('tower')
    .spawn(...allowingBridges(sites.mesh), 'true')
    .stdout.toArray()
  await sh(
    `mount --bind /run/.resolver /etc/resolv.conf; ip link add lan0 up type bridge; ip address add 192.0.2.1/24 dev lan0`,
  )
  await sites.mesh.form(tower, quay)
  await sh(
    `cd ${tower.folder}; cp -a disks moved; mount -t tmpfs -o size=900m disks disks; cp -a moved/. disks`,
  )
  const config = ['--config.cmd=/serve', '--config.stopsignal=SIGINT']
  await sites.godwit(
    'tower',
    `image import app ${busyboxImage(join(sites.mesh.folder, 'app.tar'), { files: { serve: SERVE }, config })}`,
  )
  await sites.godwit('tower', 'network create shop --subnet 10.77.0.0/16')
})
test.after.always(() => sites.close())

test.serial(
  'a card of kind user has forwards and the internet, but not the loopback of its host',
  async (t) => {
    await run('front --forward 8080:80 --health http:80/ --health-interval 1s')
    await sites.godwit('tower', 'wait vm/front --for healthy')
    t.is(await inside('front', `${FETCH} www.example.test`), '11.0.1.10')
    const page = `${sites.peer('tower').ports.http}/healthz`
    t.not(await sh(`busybox wget -qO- 127.0.0.1:${page}`), '')
    t.is(
      await inside('front', `${FETCH} 10.0.2.2:${page} || ${FETCH} 10.0.2.3:${page} || echo closed`),
      'closed',
    )
    t.regex(await said('vm forward front 80 --stdio', 'GET / HTTP/1.0\r\n\r\n'), /front\n$/)
    t.regex(await said('vm forward front 81 --stdio'), /connection refused/)
    t.like(await sites.mesh.godwit(sites.peer('quay'), ['vm', 'exec', 'town/front', '--', 'absent']), {
      code: 127,
    })
    await sites.godwit('quay', 'vm restart town/front')
    await says('vm logs front', /serves.*stopped.*serves/s)
    await sites.godwit('tower', 'vm delete front --yes')
  },
)

test.serial('a card on a bridge has a fixed address, or one from DHCP', async (t) => {
  const flags = '--conf-file=/dev/null --port=0 --leasefile-ro --no-ping --interface=lan0'
  await sh(`dnsmasq ${flags} --dhcp-range=192.0.2.50,192.0.2.50 --dhcp-option=6,192.0.2.53`)
  await run('fixed --nic bridge=lan0,address=192.0.2.9/24,gateway=192.0.2.1')
  await run('leased --nic bridge=lan0 --health tcp:80 --health-interval 1s')
  t.regex(
    await inside('leased', `${FETCH} 192.0.2.9; cat /etc/resolv.conf; ip route`),
    /^fixed\nnameserver 192.0.2.53\ndefault via 192.0.2.1 /,
  )
  await says('vm show leased', /192\.0\.2\.50/)
  await sites.godwit('tower', 'wait vm/leased --for healthy')
  for (const name of ['fixed', 'leased']) await sites.godwit('tower', `vm delete ${name} --yes`)
  await until('their ports to go', async () => (await sh('ls /sys/class/net/lan0/brif')) === '')
})

test.serial(
  'on a network it has names and a rate, also after the death of its peer and its router',
  async (t) => {
    await run(
      'web --nic shop,rate=10Mbit --volume data:/var/lib/app --env GREETING=you --health http:80/ --health-interval 1s',
    )
    await run('db --nic shop')
    await reaches('town/db', 'web')
    t.is(
      await inside('web', `${FETCH} www.example.test; cat /sys/class/net/eth0/mtu; touch /dev/shm/same`),
      '11.0.1.10\n1300',
    )
    const router = 'cd /run/godwit-routers-*/*/; pid() { grep -o "[0-9]*" $1.pid | head -1; }'
    t.regex(await sh(`${router}; nsenter -t $(pid holder) -n tc qdisc`), /tbf .* rate 10Mbit/)
    await says('top --filter kind=vm -o json', /"receivedBytesPerSecond": ?[1-9]/)
    await sites.mesh.kill(sites.peer('tower'))
    await sh(`${router}; kill -9 $(pid holder) $(pid dns) $(pid dhcp)`)
    await sites.mesh.up(sites.peer('tower'))
    await reaches('town/db', 'web')
    t.is(await inside('web', 'ls /dev/shm'), 'same')
  },
)

test.serial('it goes back to a snapshot, and moves with its volume, its address and its log', async (t) => {
  const address = await sites.addressOf('web')
  await inside('web', 'echo one >/var/lib/app/rows')
  await sites.godwit('quay', 'vm snapshot create web first')
  await inside('web', 'echo two >>/var/lib/app/rows')
  await sites.godwit('quay', 'vm snapshot restore town/web first --yes')
  await inside('web', 'echo three >>/var/lib/app/rows')
  await sites.godwit('quay', 'vm move web --to quay')
  t.is(await inside('web', 'cat /var/lib/app/rows'), 'one\nthree')
  t.is(await sites.addressOf('web'), address)
  await reaches('town/db', 'web')
  await says('vm logs web', /serves you.*stopped.*serves you/s)
})

test.serial('a system keeps its addresses after a reboot', async (t) => {
  await sites.godwit('tower', `image import debian ${await systemRoot()}`)
  await sites.godwit(
    'tower',
    'run system --image debian --nic bridge=lan0,address=192.0.2.8/24 --nic shop --memory 256MiB',
  )
  await says('vm logs system', /login:/)
  await inside('system', 'systemctl reboot')
  await says('vm logs system', /Rebooting.*login:/s)
  t.regex(
    await inside('system', 'hostname -I; getent hosts system.internal'),
    /^192\.0\.2\.8 (10\.77\.\S+) \n\1 /,
  )
  await sites.godwit('quay', 'vm delete town/system --yes')
})

test.serial('a command that fails is shown and started again, and one that is done stays off', async (t) => {
  await run('done --nic none --detach -- echo once')
  await run('broken --nic none --detach -- ls /absent')
  await says('vm show broken', /its command ended with status 1/)
  await says('vm logs broken', /(absent.*){3}/s)
  t.is((await said('vm logs done')).trim(), 'once')
  await sites.godwit('tower', 'vm delete broken --yes')
})

test.serial('it is paused while the disk of its host is nearly full', async (t) => {
  const filler = `${sites.peer('tower').folder}/disks/filler`
  await sh(`fallocate -l $(($(df -m --output=avail ${dirname(filler)} | tail -1) - 100))M ${filler}`)
  await says('vm show db', /paused.*full/s)
  await sh(`rm ${filler}`)
  await reaches('town/db', 'web')
  t.pass()
})

test.serial(
  'after a disk that has filled without a peer, it is checked and has what it had synced',
  async (t) => {
    const tower = sites.peer('tower')
    await run('writer --nic none')
    const writes =
      'while head -c 200k /dev/urandom >/next && sync /next; do mv /next /$RANDOM; sleep 0.3; done; touch /more; echo write failed'
    await inside('writer', `echo kept >/synced; sync /synced /; (${writes}) >/proc/1/fd/1 2>&1 </dev/null &`)
    await sites.mesh.kill(tower)
    await sh(`cat /dev/zero >${tower.folder}/disks/filler`)
    await until(
      'a write to fail',
      async () => (await sh(`grep 'write failed' ${tower.folder}/containers/*/serial.log`)) !== '',
    )
    await sh(`rm ${tower.folder}/disks/filler`)
    await sites.mesh.up(tower)
    await says('vm logs writer', /write failed.*serves/s)
    t.regex((await sites.godwit('tower', 'events')).out, /file system of disk 1 has failed/)
    t.is(await inside('writer', 'touch /new && sync /new && cat /synced'), 'kept')
  },
)
