/** Control groups of a test. In version 1 the groups of its containers lie below them. */
import { spawn } from 'node:child_process'
import { mkdirSync, writeFileSync } from 'node:fs'
import type { Socket } from 'node:net'
import { join } from 'node:path'
import { textOf } from '../../node/base/files.ts'
import { groupsNamed, isUnified } from '../../node/drivers/container/groups.ts'

/** Waits for the end of its input, and then for that of the processes in the groups. */
const REMOVER = `cat; for group; do
  for _ in $(seq 300); do find "$group" -depth -type d -exec rmdir {} + && break; sleep 0.1; done
done`

/** Moves this process into new groups below its own. They are removed when it has ended. */
export function useOwnGroups(): void {
  if (isUnified()) return
  const { folders } = groupsNamed(`godwit-test-${process.pid}`)
  const remover = spawn('sh', ['-c', REMOVER, 'sh', ...folders], {
    detached: true,
    stdio: ['pipe', 'ignore', 'ignore'],
  })
  for (const each of [remover, remover.stdin as Socket]) each.unref()
  for (const folder of folders) {
    mkdirSync(folder)
    for (const name of ['cpuset.cpus', 'cpuset.mems']) {
      const inherited = textOf(join(folder, '..', name))
      if (inherited !== '') writeFileSync(join(folder, name), inherited)
    }
    writeFileSync(join(folder, 'cgroup.procs'), String(process.pid))
  }
}
