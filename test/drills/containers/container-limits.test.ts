/** A container on Debian's stock kernel with control groups v2, under the peer's own unit. */
import { join } from 'node:path'
import ava from 'ava'
import { busyboxImage } from '../../lab/container-images.ts'
import { EmulatedHost } from '../../lab/emulated-host.ts'

const test = process.getuid?.() === 0 ? ava.serial : ava.skip
const TEST_MS = 20 * 60_000
const GROUP = '/sys/fs/cgroup/godwit-containers-*/godwit-*'
/** Of a command that waits. */
const SLOW = '--timeout 5m'

const host = new EmulatedHost()
ava.after.always(() => host.close())

const inside = (script: string): Promise<string> => host.do(`godwit vm exec app ${SLOW} -- sh -c '${script}'`)

test('it starts, and writes to its root and its volume', async (t) => {
  t.timeout(TEST_MS)
  busyboxImage(join(host.folder, 'app.tar'))
  // One CPU more than the container gets.
  await host.boot(['-smp', '2'])
  await host.found()
  await host.do(`godwit image import app oci-archive:/mnt/app.tar ${SLOW}`)
  await host.do(`godwit run app --image app --memory 32MiB --cpus 1 --volume data:/var/lib/app ${SLOW}`)
  t.regex(await inside('echo kept | tee /file >/var/lib/app/file; cat /proc/self/uid_map'), /^0 +\d{6,}/)
})

test('a program that takes too much memory is killed', async (t) => {
  t.timeout(TEST_MS)
  t.regex(
    await inside('for size in 8M 64M; do dd if=/dev/zero of=/dev/null bs=$size count=1; echo $size:$?; done'),
    /8M:0.*64M:137/s,
  )
  t.regex(await host.do(`cat ${GROUP}/memory.events`), /oom_kill [1-9]/)
})

test('it keeps its process and its limits when systemd reloads and restarts the peer', async (t) => {
  t.timeout(TEST_MS)
  const facts = (): Promise<string> =>
    host.do(`cd ${GROUP}; sort -n cgroup.procs | head -n 1; cat cpu.max memory.max`)
  const before = await facts()
  await host.do('systemctl daemon-reload; systemctl restart godwit')
  t.is(await inside('cat /file /var/lib/app/file'), 'kept\nkept')
  t.is(await facts(), before)
})

test('two busy programs share one CPU', async (t) => {
  t.timeout(TEST_MS)
  await host.do('echo 1 >/sys/devices/system/cpu/cpu1/online')
  const usedSeconds = async (): Promise<number> =>
    Number(/usage_usec (\d+)/.exec(await host.do(`cat ${GROUP}/cpu.stat`))?.[1]) / 1e6
  const before = await usedSeconds()
  await inside('for n in 1 2; do timeout 4 md5sum /dev/zero & done; wait')
  const used = (await usedSeconds()) - before
  t.log(`${used.toFixed(1)} s of CPU in 4 s`)
  t.true(used > 2 && used < 6)
  t.regex(await host.do(`cat ${GROUP}/cpu.stat`), /nr_throttled [1-9]/)
  await host.do('echo 0 >/sys/devices/system/cpu/cpu1/online')
})

test('a snapshot and a stop leave nothing behind', async (t) => {
  t.timeout(TEST_MS)
  await host.do(`godwit vm snapshot create app ${SLOW}; godwit vm stop app ${SLOW}`)
  await host.awaits(`test ! -e ${GROUP}; test -z "$(losetup)"`)
  t.is((await host.run('pidof runc qemu-storage-daemon slirp4netns')).out, '')
})
