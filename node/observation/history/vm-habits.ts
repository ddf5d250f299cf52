/**
 * Judges from a VM's recorded load whether its size fits. Each rule compares hourly means with a threshold; nothing is
 * forecast. test/bench/capacity.ts counts on public traces how often a finding still holds a week later.
 */

/** Hourly means, the newest last; null while the guest did not run. CPU and memory are in percent of the VM's size. */
type Hours = readonly (number | null)[]

export type Habits = {
  readonly cpus: number
  readonly memoryMiB: number
  readonly cpu?: Hours | undefined
  readonly memory?: Hours | undefined
  /** The network traffic that the VM sent, in bytes per second. */
  readonly sent?: Hours | undefined
}

export type Habit = {
  readonly finding: 'idle' | 'too-large' | 'too-small' | 'unusual'
  readonly resource: 'cpu' | 'memory'
  /**
   * The load of the VM's busiest hour. For `too-small` it is the share of fully loaded hours, and for `unusual` the
   * mean of the last day.
   */
  readonly percent: number
  readonly days: number
  /** The lowest and the highest daily mean of the VM's load in the week before. */
  readonly usual?: [number, number]
  /** The VM's present size, in CPUs or in MiB. */
  readonly size?: number
  readonly suggested?: number
}

const DAY = 24
const WEEK = 7 * DAY
/** The length of the load history from which a VM's size is judged. Two weeks show a weekly job twice. */
export const HABIT_HOURS = 2 * WEEK
/**
 * The shortest history that is judged: a week, less some hours for reboots. In a shorter time, a weekly job may not
 * have run yet.
 */
const HOURS_MIN = WEEK - 8

/** The CPU and network thresholds of an idle VM. An operating system without work stays below both. */
const IDLE = { cores: 0.05, sentBytesPerSecond: 1_000 }
/** A VM's suggested size is this many times its mean load in its busiest hour, because that mean hides shorter peaks. */
const HEADROOM = { cpu: 3, memory: 1.5 }
const MEMORY_STEP_MIB = 512
const FULL = { percent: 90, shareOfHours: 0.1 }
/**
 * A day is unusual if it lies outside the week's range both by this factor and by this many percentage points. The
 * factor alone is not enough, because small loads often double.
 */
const UNUSUAL = { factor: 2, points: 10 }

/** Returns the findings about a VM, or undefined if its history is too short. */
export function habitsOf(vm: Habits): Habit[] | undefined {
  const cpu = known(vm.cpu)
  if (cpu.length < HOURS_MIN) return undefined
  const percent = Math.max(...cpu)
  const days = Math.round(cpu.length / DAY)
  const isSilent = known(vm.sent).every((bytes) => bytes <= IDLE.sentBytesPerSecond)
  if (isSilent && (percent * vm.cpus) / 100 <= IDLE.cores)
    return [{ finding: 'idle', resource: 'cpu', percent, days }]
  return [
    tooSmall(vm),
    tooLarge('cpu', cpu, vm.cpus, 1),
    tooLarge('memory', known(vm.memory), vm.memoryMiB, MEMORY_STEP_MIB),
    unusual('cpu', vm.cpu),
    unusual('memory', vm.memory),
  ].filter((habit) => habit !== undefined)
}

/**
 * Finds a lack of CPUs, which must also show on the last day. Memory is not judged: a guest fills its memory with
 * cache, so full memory says nothing.
 */
function tooSmall({ cpu = [], cpus: size }: Habits): Habit | undefined {
  const fullShare = (hours: number): number =>
    known(cpu.slice(-hours)).filter((percent) => percent >= FULL.percent).length / hours
  if (fullShare(WEEK) < FULL.shareOfHours || fullShare(DAY) === 0) return undefined
  const percent = Math.round(100 * fullShare(WEEK))
  return { finding: 'too-small', resource: 'cpu', percent, days: 7, size, suggested: Math.ceil(1.5 * size) }
}

/**
 * Suggests a smaller size for a VM's resource if that saves at least half. A smaller saving is not worth a restart of
 * the VM.
 */
function tooLarge(
  resource: Habit['resource'],
  hours: number[],
  size: number,
  step: number,
): Habit | undefined {
  const percent = Math.max(0, ...hours)
  const suggested = step * Math.max(1, Math.ceil((HEADROOM[resource] * percent * size) / 100 / step))
  if (hours.length < HOURS_MIN || suggested > size / 2) return undefined
  return { finding: 'too-large', resource, percent, days: Math.round(hours.length / DAY), size, suggested }
}

function unusual(resource: Habit['resource'], hours: Hours = []): Habit | undefined {
  const days = Array.from({ length: 8 }, (_, ago) =>
    known(hours.slice(-(ago + 1) * DAY, -ago * DAY || undefined)),
  )
  if (days.some((day) => day.length < DAY / 2)) return undefined
  const [percent = 0, ...week] = days.map((day) =>
    Math.round(day.reduce((sum, each) => sum + each) / day.length),
  )
  const low = Math.min(...week)
  const high = Math.max(...week)
  const isFarAbove = (a: number, b: number): boolean => a >= UNUSUAL.factor * b && a - b >= UNUSUAL.points
  // A drop in load counts as unusual only for CPU, because every restart of a guest frees its memory.
  if (!isFarAbove(percent, high) && !(resource === 'cpu' && isFarAbove(low, percent))) return undefined
  return { finding: 'unusual', resource, percent, days: 7, usual: [low, high] }
}

const known = (hours: Hours = []): number[] => hours.filter((value) => value !== null)
