/**
 * Decides whether a guest keeps its memory during its move, and whether the move is refused instead. The decision is
 * made before the move begins (node/features/moves/move.ts), and again before the guest changes hosts.
 *
 * Invariant: a guest is shut down only in mode cold, or in mode auto while it runs. It arrives in the state that it is
 * in.
 */
import type { Failure } from '../../protocols/errors.ts'
import type { Engine, Rest, MoveOptions } from '../../protocols/move/messages.ts'

/**
 * The state of the guest on the VM's current host.
 *
 *   paused   by an operator              held   by this move
 *   stuck    paused by a fault           off    stays off: it is wanted stopped, has shut itself down, or waits for an operator
 *   asleep   has suspended itself        down   is to run, and does not yet
 */
export type GuestState = 'running' | 'starting' | 'paused' | 'stuck' | 'asleep' | 'held' | 'off' | 'down'

export const hasMemory = (guest: GuestState): boolean => guest !== 'off' && guest !== 'down'

const isResting = (guest: GuestState): guest is 'paused' | 'asleep' =>
  guest === 'paused' || guest === 'asleep'

type Asked = { readonly mode: MoveOptions['mode']; readonly pauseMsMax?: number | undefined }

export type Known = Asked & {
  readonly guest: GuestState
  readonly wanted: 'running' | 'stopped'
  /** The reason why the VM's spec rules out a live move to any host. */
  readonly limit?: string | undefined
  /** The engine that runs the guest at the source, or undefined if the source cannot migrate running guests. */
  readonly engine: Engine | undefined
  /**
   * The destination's reason why it cannot take the running guest, or empty if it can. It is undefined if the
   * destination has not said.
   */
  readonly answered: string | undefined
}

/** Returns the reason why the guest must be shut down for the move, or an empty string if it can keep its memory. */
export function whyCold({ mode, guest, engine, answered, limit }: Known): string {
  if (mode === 'cold') return 'it was asked for'
  if (limit !== undefined) return limit
  if (guest === 'stuck') return 'a fault has paused the guest'
  if (engine === undefined) return 'its host cannot send a running guest'
  if (answered === undefined) return 'the destination has not said that it can take a running guest'
  return answered
}

/**
 * Returns a failure if the move could not run in the requested mode, or would change the guest's power state.
 * @param to The destination, as the operator named it.
 */
export function whyRefused(vm: string, known: Known, to = ''): Failure | undefined {
  const { guest, mode, pauseMsMax } = known
  const refused = (why: string, next: string): Failure => ({ code: 'MOVE_REFUSED', vm, why, next })
  const why = whyCold(known)
  if (why === '' || !hasMemory(guest)) return undefined
  const cold = `godwit vm move ${vm}${to && ` --to ${to}`} --mode cold`
  if (mode === 'live' || mode === 'warm' || pauseMsMax !== undefined)
    return refused(`it cannot run meanwhile: ${why}`, cold)
  if (mode === 'auto' && isResting(guest))
    return refused(`it is ${guest}, and would have to be shut down: ${why}`, cold)
  return undefined
}

/** Returns the power state that the destination must preserve for a VM that is wanted running: paused, asleep or off. */
export function restOf({ guest, wanted }: Pick<Known, 'guest' | 'wanted'>): Rest | undefined {
  return wanted === 'running' && (isResting(guest) || guest === 'off') ? guest : undefined
}

/** Returns the actual mode of a move, from the requested mode and from whether the guest's memory is sent. */
export const modeOf = (
  asked: MoveOptions['mode'] | undefined,
  isMemorySent: boolean,
): Exclude<MoveOptions['mode'], 'auto'> => (!isMemorySent ? 'cold' : asked === 'warm' ? 'warm' : 'live')

export const refusedPinned = (vm: string): Failure => ({
  code: 'MOVE_REFUSED',
  vm,
  why: 'it is pinned to its host',
  next: `godwit vm set ${vm} --policy autonomous`,
})
