/**
 * Describes a VM's last backup for `vm show`. It reads the jobs that the peer knows, because a repository may be slow,
 * or open only to another peer.
 */
import { shellLine } from '../../../protocols/wording/shell-quoting.ts'
import type { Answer } from '../../rpc/operations.ts'
import type { JobView } from '../../rpc/views.ts'
import { humanDuration } from './human.ts'

/** Returns undefined if the VM has neither a known backup nor a rule for backups. */
export function lastBackupText(
  { protect, vm }: Answer<'vm.show'>,
  jobs: readonly JobView[],
  nowMs: number,
): string | undefined {
  // The id is compared, because a deleted VM may have had the same name.
  const [last] = jobs
    .filter(({ kind, result, state }) => kind === 'backup' && state === 'done' && result['of'] === vm.id)
    .map(({ result }) => ({ place: result['place'], atMs: Date.parse(result['time'] ?? '') }))
    .toSorted((a, b) => b.atMs - a.atMs)
  if (last !== undefined) return `${humanDuration(Math.max(0, nowMs - last.atMs))} ago, in ${last.place}`
  const [rule] = protect?.backups ?? []
  return rule && `see ${shellLine('godwit', 'backup', 'list', rule.to, vm.name)}, on ${rule.via}`
}
