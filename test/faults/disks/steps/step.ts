/** The form of a row in the tables of steps. */
import type { Method } from '../../../../node/rpc/operations.ts'
import type { Guest } from '../guest.ts'
import type { World } from '../world.ts'

/**
 * A step makes what it needs, so it can follow any other. It leaves all peers up, and all guests running at the harbour.
 * It throws if something is wrong.
 */
export type Step = {
  /** The operations that change something, and that this step is there to try. The run fails if none of its commands has asked for one. */
  readonly uses?: readonly Method[]
  /** How often it is in the deck; once by default. */
  readonly cards?: number
  /** What its guest is; a VM by default. */
  readonly takes?: 'container' | 'either'
  /** Such a step is in the deck only with `--third-site`. */
  readonly needsThirdSite?: true
  run(world: World, guest: Guest): Promise<void>
}

export type Steps = Readonly<Record<string, Step>>
