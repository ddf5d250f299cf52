/** Runs `peer replace` on the data folder of a stopped peer: first shows what it will do, then does it. */
import type { Outcome } from '../../protocols/outcome.ts'
import type { Config } from '../config/config.ts'
import { withOwnFolder, write } from './open.ts'
import { dice } from './dice.ts'
import { noteOffline } from './offline-note.ts'
import { openMark } from './outside-mark.ts'
import { type Replacement, replacement } from './replace.ts'

export type PreparedReplacement = {
  readonly replacement: Replacement
  /** Writes the folder and its mark, synced, and an entry in the journal. */
  replace(): Promise<Outcome<void>>
  close(): Promise<void>
}

export function prepareReplacement(
  config: Pick<Config, 'dataDir' | 'markDir'>,
): Promise<Outcome<PreparedReplacement>> {
  return withOwnFolder(config.dataDir, (store, identity) => {
    const outside = openMark(config, identity)
    const wallMs = Date.now()
    const { found, facts } = outside
    const prepared = replacement(store, identity, { outside: found, facts, wallMs }, dice)
    const replace = async (): Promise<Outcome<void>> => {
      const written = await write(store, prepared.ops)
      if (!written.ok) return written
      // The next start writes a missing mark. But it would refuse a damaged one, which therefore must be overwritten
      // now.
      const marked = await new Promise<Outcome<void>>((done) => outside.write(prepared.binding, done))
      if (!marked.ok && found.kind === 'damaged') return marked
      const { peer, incarnation, why, vms } = prepared.replacement
      const text = `incarnation ${incarnation} begins; grants to confirm: ${vms.join(', ') || 'none'}. ${why}`
      const note = { atMs: wallMs, kind: 'replace', subject: peer, text }
      return noteOffline(config.dataDir, store, note)
    }
    return { replacement: prepared.replacement, replace, close: () => store.close() }
  })
}
