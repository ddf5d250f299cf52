import { cpus } from 'node:os'

/** For which this machine's CPUs have worked since it booted. It tells of a move only on a machine that does nothing else. */
export const cpuSeconds = (): number =>
  cpus().reduce((sum, { times: { user, nice, sys, irq } }) => sum + user + nice + sys + irq, 0) / 1_000
