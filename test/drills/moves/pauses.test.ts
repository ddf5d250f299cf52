/**
 * A Linux guest that keeps its disk busy is paused and resumed many times, as snapshots, live moves and full disks do. With an I/O thread
 * QEMU 10.0 loses an interrupt in about one pause of a hundred on a busy host, and the guest then waits for its disk for ever.
 */
import { spawn } from 'node:child_process'
import { availableParallelism } from 'node:os'
import test from 'ava'
import { Mesh, must, until } from '../../e2e/support.ts'
import { useQemu10 } from '../../guest/qemu-10.ts'
import { smallImage } from '../../guest/server-image.ts'

// With GODWIT_INSTALLED_QEMU=1 it tests the QEMU of this host instead.
if (process.env['GODWIT_INSTALLED_QEMU'] !== '1') useQemu10()

const PAUSES = 600
const WRITE = 'dd if=/dev/zero bs=4k count=2000 oflag=direct conv=notrunc'

const mesh = new Mesh()
test.after.always(() => mesh.close())

test('a guest that writes goes on after each of many pauses', async (t) => {
  t.timeout(1_200_000)
  const crane = await mesh.peer('crane', 'harbour', { driver: 'tcg' })
  await mesh.form(crane)
  const typed = async (...words: string[]): Promise<string> =>
    must(await mesh.godwit(crane, words, { limitMs: 300_000 })).out
  const inGuest = (script: string) => typed('vm', 'exec', 'db', '--timeout', '2m', '--', 'sh', '-c', script)
  await typed('image', 'import', 'linux', await smallImage('database'))
  await typed('vm', 'create', 'db', '--image', 'linux', '--memory', '192MiB', '--machine', 'latest')
  await until(
    'the boot',
    async () => (await typed('vm', 'logs', 'db')).includes('small-linux: ready'),
    300_000,
  )
  await inGuest(`for n in 1 2 3; do (while ${WRITE} of=/busy$n; do :; done) >/dev/null 2>&1 & done`)

  // The interrupt is lost when QEMU's threads have to share a CPU.
  const rivals = Array.from({ length: availableParallelism() }, () => spawn('yes', { stdio: 'ignore' }))
  t.teardown(() => rivals.forEach((rival) => rival.kill()))
  for (let count = 0; count < PAUSES; count++)
    for (const method of ['vm.pause', 'vm.resume'] as const) await mesh.ask(crane, method, { name: 'db' })
  for (const rival of rivals) rival.kill()
  t.is((await inGuest('echo written >/after && sync /after && cat /after')).trim(), 'written')
})
