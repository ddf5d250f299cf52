/** Directs the kernel's OOM killer to guests instead of the peer, and finds out whether it has ended a guest. */
import { writeFile } from 'node:fs/promises'
import { OOM_SCORE } from '../../../protocols/limits.ts'
import { textOf } from '../../base/files.ts'
import { runProgram } from '../../base/program.ts'
import { type MachineFolder, readProcesses } from '../common/machine-folder.ts'

/** The bounds for reading the kernel's log, whose buffer has a few MiB at most. */
const DMESG = { timeoutMs: 5_000, outputBytesMax: 32 * 1024 ** 2 }

/** Raises the OOM score of a guest's process. It never fails, because the guest already runs. */
export const raiseOomScore = (pid: number): Promise<void> =>
  writeFile(`/proc/${pid}/oom_score_adj`, String(OOM_SCORE)).catch(() => {})

/**
 * Returns the sentence for the operator if the OOM killer has ended a guest, or the keeper that is its parent process.
 * Only the kernel's log names the victim, so the result is undefined for a peer that may not read that log.
 */
export async function oomKillIn(folder: MachineFolder): Promise<string | undefined> {
  if (/^oom_kill 0$/m.test(textOf('/proc/vmstat', 'utf8'))) return undefined
  const processes = await readProcesses(folder)
  if (processes === undefined) return undefined
  const log = await runProgram(['dmesg', '--level=err', '--notime'], DMESG).catch(() => '')
  const { guest, keeper } = processes
  const [line] = new RegExp(`^.*: Killed process (${guest.pid}|${keeper.pid}) `, 'm').exec(log) ?? []
  if (line === undefined) return undefined
  return line.includes('Memory cgroup')
    ? "the host's kernel killed the guest, because its control group ran out of memory; raise that limit, such as MemoryMax of godwit.service"
    : "the host's kernel killed the guest, because the host ran out of memory; move a VM away, or lower capacity.memoryMiB"
}
