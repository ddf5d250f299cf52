/** Starts and stops the containers of a stack, and waits until they are well. */
import { failureOf, GodwitError } from '../../../protocols/errors.ts'
import { ANSWER_MS } from '../files/kind.ts'
import type { Session } from '../session.ts'
import { Wait } from '../waits/wait.ts'

/** The timeout for one request to start or stop. The peer answers within 90 s. */
const POWER_MS = 120_000
/** A container counts as well once it has run this long without a restart, and its checks pass. */
const STEADY_MS = 5_000

const isTimeout = (error: unknown): boolean => failureOf(error).code === 'TIMEOUT'

/** Sends a power command until it is done. A container may take longer than one request waits. */
async function power(session: Session, method: 'vm.start' | 'vm.stop', params: object): Promise<void> {
  const wait = new Wait(session)
  for (;;) {
    try {
      return void (await session.get(method, params, POWER_MS))
    } catch (error) {
      if (!isTimeout(error) || !(await wait.pause())) throw error
    }
  }
}

export const stop = (session: Session, name: string, kill = false): Promise<void> =>
  power(session, 'vm.stop', { name, kill })

/** Returns a text that changes whenever a process of the container may have run, or undefined if its host cannot tell. */
export const runsOf = (session: Session, name: string): Promise<string | undefined> =>
  session.get('vm.runs', { name }, ANSWER_MS).then(
    ({ mark }) => mark,
    () => undefined,
  )

/** A container that has been started. */
export type Started = { readonly name: string; readonly runs: string | undefined; readonly atMs: number }

export async function start(session: Session, name: string): Promise<Started> {
  await power(session, 'vm.start', { name }).catch(async (error: unknown) => {
    // A job may have ended before its start was reported.
    if ((await session.get('vm.show', { name })).vm.wanted !== 'stopped' || failureOf(error).code !== 'BUSY')
      throw error
  })
  return { name, runs: await runsOf(session, name), atMs: session.io.nowMs() }
}

/**
 * Waits until a container is ready for those that depend on it, or with `isSteady` until it is well.
 * @throws GodwitError HYPERVISOR if it fails, starts again or becomes unhealthy; TIMEOUT
 */
export async function untilReady(
  session: Session,
  { atMs, name, runs }: Started,
  isSteady: boolean,
): Promise<void> {
  const wait = new Wait(session)
  const fail = (why: string): never => {
    throw new GodwitError({ code: 'HYPERVISOR', vm: name, why })
  }
  do {
    const { spec, vm } = await session.get('vm.show', { name }, ANSWER_MS)
    const { health, state, wanted, why } = vm
    if (state === 'stopped' && wanted === 'stopped') return
    if (state === 'failed') fail(why)
    if (health !== undefined && !['healthy', 'starting'].includes(health.state))
      fail(`it is unhealthy: ${health.why}`)
    if (runs !== undefined && ((await runsOf(session, name)) ?? runs) !== runs)
      fail('it has failed, and was started again')
    const needsHealth = spec.health !== undefined && (isSteady || spec.readyWhen === 'healthy')
    const isWell =
      state === 'running' && spec.readyWhen !== 'done' && (!needsHealth || health?.state === 'healthy')
    if (isWell && (!isSteady || session.io.nowMs() - atMs >= STEADY_MS)) return
    if (!isWell) wait.report(`waiting until ${name} is ${spec.readyWhen === 'done' ? 'done' : 'healthy'}`)
  } while (await wait.again())
  throw wait.timeout(`the start of ${name}`, `godwit vm logs ${name}`)
}
