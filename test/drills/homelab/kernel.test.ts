/** What needs Debian's stock kernel: pressure on memory under control groups v2, rules on a bridge, and a whole disk. */
import { writeFileSync } from 'node:fs'
import { join } from 'node:path'
import ava from 'ava'
import { readerSector } from '../../guest/boot-sector.ts'
import { busyboxImage } from '../../lab/container-images.ts'
import { EmulatedHost } from '../../lab/emulated-host.ts'

const test = process.getuid?.() === 0 ? ava.serial : ava.skip
const TEST_MS = 30 * 60_000
const SLOW = '--timeout 5m'
const STICK = '/dev/disk/by-id/virtio-STICK'
const LAN = `ip link add br0 up type bridge; ip address add 192.168.9.1/24 dev br0
ip netns add client; ip link add port up master br0 type veth peer name eth0 netns client
ip -n client link set eth0 up; ip -n client address add 192.168.9.2/24 dev eth0; ip route add default via 192.168.9.2`

const host = new EmulatedHost()
ava.after.always(() => host.close())

const inside = (script: string): Promise<string> => host.do(`godwit vm exec app ${SLOW} -- sh -c '${script}'`)
const isOpen = async (port: number): Promise<boolean> =>
  (await host.run(`ip netns exec client busybox nc -w 2 192.168.9.9 ${port} -e true`)).code === 0

test('a VM reads a whole disk of its host', async (t) => {
  t.timeout(TEST_MS)
  busyboxImage(join(host.folder, 'app.tar'))
  for (const [name, start] of Object.entries({ guest: readerSector(), stick: Buffer.from('from own\n') }))
    writeFileSync(join(host.folder, `${name}.raw`), Buffer.concat([start], 2 * 1024 ** 2))
  await host.boot(
    '-blockdev file,node-name=stick,filename=stick.raw -device virtio-blk,drive=stick,serial=STICK,addr=10'.split(
      ' ',
    ),
  )
  await host.do(LAN)
  await host.found(`--device stick=${STICK}`)
  await host.do(`godwit image import guest /mnt/guest.raw ${SLOW}`)
  await host.do(`godwit vm create till --image guest --memory 256MiB --device stick ${SLOW}`)
  await host.awaits('grep -a done /var/lib/godwit/machines/*/serial.log')
  t.regex(await host.do('cat /var/lib/godwit/machines/*/serial.log'), /from own/)
})

test('a container that eats memory ends no VM, and status names it', async (t) => {
  t.timeout(TEST_MS)
  await host.do(`godwit image import app oci-archive:/mnt/app.tar ${SLOW}`)
  await host.do(`godwit run app --image app --memory none --nic lan,address=192.168.9.9/24 ${SLOW}`)
  const qemu = await host.do('pidof qemu-system-x86_64')
  t.regex(await inside('dd if=/dev/zero of=/dev/null bs=1900M count=1; echo $?'), /^137$/m)
  t.is(await host.do('pidof qemu-system-x86_64'), qemu)
  t.regex(await host.do('dmesg'), /oom-kill:constraint=CONSTRAINT_MEMCG/)
  await host.awaits('godwit status | grep "app.*out of memory"')
})

test('rules filter a NIC on a bridge at once, and after a restart of the peer', async (t) => {
  t.timeout(TEST_MS)
  await inside('for port in 80 81; do httpd -p $port; done')
  t.true(await isOpen(81))
  await host.do(
    `godwit vm rule add app allow --from 192.168.9.0/24 --port 80 ${SLOW}; godwit vm rule default app deny ${SLOW}`,
  )
  t.deepEqual([await isOpen(80), await isOpen(81)], [true, false])
  t.regex(await inside('ping -c1 192.168.9.2'), /1 packets received/)
  await host.do('/usr/sbin/nft flush ruleset; systemctl restart godwit')
  await host.awaits('/usr/sbin/nft list ruleset | grep dport')
  t.deepEqual([await isOpen(80), await isOpen(81)], [true, false])
  await host.do(`godwit vm rule add app deny --to 192.168.9.2 ${SLOW}`)
  t.regex(await inside('ping -c1 -W2 192.168.9.2; true'), /0 packets received/)
})
