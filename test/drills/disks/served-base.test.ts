/** The process that serves a base dies before its guest has switched to the file. The guest goes on, and needs no server afterwards. */
import { existsSync, readdirSync, readFileSync, readlinkSync } from 'node:fs'
import { join } from 'node:path'
import { setTimeout as sleep } from 'node:timers/promises'
import test from 'ava'
import { createGuest, finished, newest } from '../../e2e/guests.ts'
import { Mesh, names, until } from '../../e2e/support.ts'
import { buildGuestImage } from '../../guest/guest.ts'

const MIB = 1024 ** 2

/** The process with that word in its command line, and a file open whose path passes the test. */
function processWith(word: string, isWanted: (path: string) => boolean): number | undefined {
  const has = (pid: string): boolean => {
    try {
      if (!readFileSync(`/proc/${pid}/cmdline`, 'utf8').includes(word)) return false
      return readdirSync(`/proc/${pid}/fd`).some((fd) => isWanted(readlinkSync(`/proc/${pid}/fd/${fd}`)))
    } catch {
      return false
    }
  }
  const pid = names('/proc').find((name) => /^\d+$/.test(name) && has(name))
  return pid === undefined ? undefined : Number(pid)
}

for (const peer of ['down', 'stopped by a signal', 'up'] as const)
  for (const file of peer === 'up'
    ? ['incomplete']
    : peer === 'down'
      ? ['incomplete', 'complete']
      : ['complete'])
    test.serial(
      `a guest goes on whose server dies while its base is ${file} and its peer is ${peer}`,
      async (t) => {
        t.timeout(400_000)
        const mesh = new Mesh()
        t.teardown(() => mesh.close())
        const crane = await mesh.peer('crane', 'harbour', { driver: 'tcg' })
        await mesh.form(crane)
        const path = join(mesh.folder, 'busy.raw')
        // Its writes of one sector make QEMU read the rest of each block from the base.
        await buildGuestImage(path, { bytes: 512 * MIB, randomBytes: 400 * MIB, seed: 1, busy: 'sectors' })
        await finished(
          mesh,
          crane,
          (await mesh.ask<{ job: string }>(crane, 'image.import', { name: 'busy', path })).job,
        )
        const bases = join(crane.folder, 'disks/bases')
        const isComplete = (): boolean => names(bases).some((name) => name.endsWith('.raw'))
        const { id } = await createGuest(mesh, crane, 'web', 'busy')
        const signal = (name: string): void => void process.kill(crane.process?.pid ?? NaN, name)
        if (peer === 'down') await mesh.kill(crane)
        if (peer === 'stopped by a signal') signal('SIGSTOP')
        t.false(isComplete(), 'the base is still being written')
        if (file === 'complete') await until('the base to be complete', isComplete)
        const server = processWith('base-process', (open) => open.startsWith(bases))
        if (server === undefined) return t.fail('no process serves it')
        process.kill(server, 'SIGKILL')
        await until('it is gone', () => !existsSync(`/proc/${server}/fd/0`))
        if (peer !== 'up')
          await until('the guest waits for a read', async () => {
            const before = newest(crane, id)
            await sleep(2_000)
            return newest(crane, id) === before
          })
        if (peer === 'down') await mesh.up(crane)
        if (peer === 'stopped by a signal') signal('SIGCONT')
        const isBase = (open: string): boolean => open.startsWith(bases) && open.endsWith('.raw')
        await until('the guest has switched to the file', () => processWith('-uuid', isBase) !== undefined)
        const count = newest(crane, id)
        await until('it counts on', () => newest(crane, id) > count + 50)
        t.like(await mesh.ask<object[]>(crane, 'vm.list'), [{ state: 'running' }])
      },
    )
