/** Words the verdict and the counts at the top of the overview. */
import { many } from '../../base/phrases.ts'
import type { Live } from './live.ts'

/** @param isSilent Whether the console's peer has stopped sending its state. */
export function verdictOf({ isWell, problems }: Live, isSilent: boolean): string {
  if (problems.length > 0) return `${many(problems.length, 'problem needs', 'problems need')} attention`
  return isWell && !isSilent ? 'All is well' : 'Overview'
}

/** Counts the VMs that should run, and those of them that are seen running. The status page counts in the same way. */
export function countRunning(vms: Live['vms']): { running: number; wanted: number } {
  const wanted = vms.filter((vm) => vm.wanted === 'running')
  const running = wanted.filter(({ seenAt, state }) => state === 'running' && seenAt === null)
  return { running: running.length, wanted: wanted.length }
}
