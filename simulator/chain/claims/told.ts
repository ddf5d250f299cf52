/** Gives the checkers of claims what users were told, and counts how often each kind of claim was put to the test. */
import type { VmView } from '../../../node/rpc/views.ts'
import type { Ran } from '../../terminals.ts'
import type { Chain } from '../chain.ts'
import { officeOf } from '../operator.ts'

export const CLAIMS = ['loss', 'armed', 'drained', 'dry run', 'unchanged', 'all is well'] as const
export type Claim = (typeof CLAIMS)[number]

/** Changes what a command has told its user. Tests plant false claims with it. */
export type Lie = (line: string, ran: Ran) => Ran

export class Told {
  readonly tried = Object.fromEntries(CLAIMS.map((claim) => [claim, 0])) as Record<Claim, number>
  readonly #chain: Chain
  readonly #lie: Lie

  constructor(chain: Chain, lie: Lie = (_, ran) => ran) {
    this.#chain = chain
    this.#lie = lie
  }

  /** Types a command at the office, and returns what it says. */
  async by(line: string): Promise<Ran> {
    return this.#lie(line, await this.#chain.type(officeOf(this.#chain), line))
  }

  async vms(): Promise<VmView[]> {
    const { out } = await this.by('vm list --json')
    return (JSON.parse(out || '{}') as { items?: VmView[] }).items ?? []
  }

  /** Counts a claim that was put to the test. `whyFalse` is false if the claim has held. */
  judge(claim: Claim, subject: string, whyFalse: string | false): void {
    this.tried[claim]++
    if (whyFalse !== false) this.#chain.flag('false claim', `${claim} of ${subject}`, whyFalse)
  }
}
