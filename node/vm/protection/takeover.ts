/**
 * Marks a VM that was taken over from a lost host. The mark comes from `takeover` in the VM's `origin`, the record of
 * where its disks came from, so a move or a restore removes it.
 */
import { TAKEOVER_NOTICE_MS } from '../../../protocols/limits.ts'
import type { Origin } from '../../../protocols/points.ts'
import type { VmMarks } from '../vm-marks.ts'

export function takeoverMark(origin: Origin | undefined, wallMs: number): Pick<VmMarks, 'takeover'> {
  const trace = origin?.takeover
  if (trace === undefined || wallMs - trace.atMs > TAKEOVER_NOTICE_MS) return {}
  const { atMs, from, how, stateMs } = trace
  return { takeover: { from, how, at: iso(atMs), stateAt: iso(stateMs) } }
}

const iso = (atMs: number): string => new Date(atMs).toISOString()
