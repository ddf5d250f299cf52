/**
 * Keeps a table of nftables for each guest whose NICs have rules. A table is loaded again if another program flushes the
 * ruleset, and deleted some time after the guest's ports are gone.
 */
import { readdirSync } from 'node:fs'
import { GodwitError } from '../../../protocols/errors.ts'
import { hasRules } from '../../vm/nic-rules.ts'
import type { VmSpec } from '../../vm/spec/spec.ts'
import { turns } from './waits.ts'
import { nicRuleset, tableOf } from '../network/render/nic-ruleset.ts'
import { run } from '../network/linux/programs.ts'

const LOOK_MS = 5_000
/** A table without ports stays this long, because a start makes its ports only after it has checked its disks. */
const UNUSED_MS = 3_600_000

const hasPort = (prefix: string): boolean =>
  readdirSync('/sys/class/net').some((name) => name.startsWith(prefix))
/** A kernel without nftables for bridges has no tables either. */
const listTables = (): Promise<string> => run('nft', ['list', 'tables', 'bridge']).catch(() => '')

export class NicFilters {
  readonly #note: (text: string) => void
  /** The loaded rulesets, by the prefix of their ports' names. */
  readonly #loaded = new Map<string, { readonly text: string; usedMs: number }>()
  /** The tables that earlier processes of this peer have left. */
  readonly #earlier = listTables()
  readonly #inTurn = turns()
  readonly #timer: NodeJS.Timeout

  constructor(note: (text: string) => void) {
    this.#note = note
    const look = (): void =>
      void this.#inTurn(() => this.#look()).catch((error: Error) => note(error.message))
    this.#timer = setInterval(look, LOOK_MS).unref()
  }

  set(prefix: string, { name, nics }: VmSpec, isRunning: boolean): Promise<void> {
    return this.#inTurn(async () => {
      const isFiltered = nics.some(hasRules)
      if (isFiltered && isRunning && !hasPort(prefix))
        throw new GodwitError({
          code: 'USAGE',
          why: `an older version has started ${name}, so its rules apply only from its next start`,
          next: `godwit vm restart ${name}`,
        })
      if (!isFiltered && !this.#loaded.has(prefix) && !(await this.#earlier).includes(tableOf(prefix))) return
      const text = nicRuleset(prefix, nics)
      await run('nft', ['-f', '-'], text)
      if (isFiltered) this.#loaded.set(prefix, { text, usedMs: performance.now() })
      else this.#loaded.delete(prefix)
    })
  }

  async #look(): Promise<void> {
    if (this.#loaded.size === 0) return
    const tables = await listTables()
    for (const [prefix, loaded] of this.#loaded) {
      if (hasPort(prefix)) loaded.usedMs = performance.now()
      if (performance.now() - loaded.usedMs > UNUSED_MS) {
        await run('nft', ['-f', '-'], nicRuleset(prefix, []))
        this.#loaded.delete(prefix)
      } else if (!tables.includes(tableOf(prefix))) {
        await run('nft', ['-f', '-'], loaded.text)
        this.#note('another program has removed the firewall rules of a NIC; they were loaded again')
      }
    }
  }

  close(): void {
    clearInterval(this.#timer)
  }
}
