/**
 * Checks the journal of a peer, or a copy: that the peer signed each entry (hypercore's tree), and that the journal of
 * each boot is as long as the next boot's journal says. Changes nothing.
 */
import type Hypercore from 'hypercore'
import { describeFailure, failureOf } from '../../protocols/errors.ts'
import type { BadEntry, JournalCheck } from '../journal.ts'
import { bootsIn, pathOf } from './cores.ts'
import { entryCodec, type Link, linkIn } from './entries.ts'
import { coreKeyOf, openCore } from './remote-core.ts'

type Options = {
  /** The hypercore of one boot's journal that is open already. */
  readonly open?: { readonly boot: number; readonly core: Hypercore | undefined }
  /**
   * Returns the public key with which the peer signs the journal of a boot.
   * @throws if a copy has no key that the peer has signed.
   */
  readonly keyOf: (boot: number, core: Hypercore) => Promise<Uint8Array>
}

/** The length and hash of one boot's journal, to compare with the link in the next boot's journal. */
type End = { readonly boot: number; readonly length: number; readonly hash: string | undefined }

export async function checkFolder(folder: string, { keyOf, open }: Options): Promise<JournalCheck[]> {
  const checks: JournalCheck[] = []
  let before: End | undefined
  for (const boot of await bootsIn(folder)) {
    let core: Hypercore | undefined
    try {
      core = boot === open?.boot && open.core !== undefined ? open.core : await openCore(pathOf(folder, boot))
      if (!core.key.equals(await coreKeyOf(await keyOf(boot, core))))
        throw new Error('another key has signed it')
      const { check, link } = await checkCore(boot, core)
      const gap = before === undefined || link === undefined ? undefined : gapBetween(before, link)
      if (gap !== undefined) checks.push(gap)
      checks.push(check)
      before = { boot, length: core.length, hash: await hashOf(core) }
    } catch (error) {
      checks.push({ boot, entries: 0, bad: { index: 0, atMs: 0, text: '', why: whyOf(error) } })
      before = undefined
    } finally {
      if (core !== open?.core) await core?.close().catch(() => {})
    }
  }
  return checks
}

async function checkCore(
  boot: number,
  core: Hypercore,
): Promise<{ check: JournalCheck; link: Link | undefined }> {
  let entries = 0
  let link: Link | undefined
  let last: Pick<BadEntry, 'atMs' | 'text'> = { atMs: 0, text: '' }
  for (let index = 0; index < core.length; index++) {
    // An absent journal entry is no fault, because old entries are dropped, and the end of a journal's copy may not
    // have arrived.
    if (!(await core.has(index))) continue
    try {
      const proof = await core.proof({
        block: { index, nodes: 0 },
        upgrade: { start: 0, length: core.length },
      })
      if (proof.block === null) throw new Error('it cannot be read')
      last = { atMs: 0, text: '' }
      const entry = entryCodec.decode(proof.block.value)
      last = entry
      await core.verifyFullyRemote(proof)
      if (index === 0) link = linkIn(entry)
      entries++
    } catch (error) {
      const { atMs, text } = last
      return { check: { boot, entries, bad: { index, atMs, text, why: whyOf(error) } }, link }
    }
  }
  return { check: { boot, entries }, link }
}

/**
 * Compares the previous boot's journal with `link`, the reference to it in the next boot's journal. Returns a failed
 * check if the previous journal is missing, truncated or different.
 */
function gapBetween(before: End, link: Link): JournalCheck | undefined {
  const bad = (boot: number, index: number, why: string): JournalCheck => ({
    boot,
    entries: 0,
    bad: { index, atMs: 0, text: '', why },
  })
  if (link.boot > before.boot) return bad(link.boot, 0, 'the journal of this boot is missing')
  if (link.boot < before.boot) return undefined
  if (before.length < link.length)
    return bad(before.boot, before.length, `the last ${link.length - before.length} entries are missing`)
  const isSame = before.hash === undefined || before.hash === link.hash
  return isSame ? undefined : bad(before.boot, 0, 'the next journal names another content')
}

/**
 * Returns the hash of a hypercore's Merkle tree, or `undefined` if the hypercore is empty or is a copy whose last entry
 * has not arrived.
 */
export async function hashOf(core: Hypercore): Promise<string | undefined> {
  const { length } = core
  return length > 0 && (await core.has(length - 1))
    ? (await core.treeHash(length)).toString('hex')
    : undefined
}

/** Describes an error for operators, to whom hypercore's error codes mean nothing. */
function whyOf(error: unknown): string {
  const { code } = error as { code?: unknown }
  if (code === 'INVALID_SIGNATURE' || code === 'INVALID_CHECKSUM') return 'it is not what the peer signed'
  const failure = failureOf(error)
  // Errors of hypercore and its database have the code INTERNAL, and are shown with their own message.
  return failure.code === 'INTERNAL' ? failure.why : describeFailure(failure)
}
