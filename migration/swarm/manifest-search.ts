/**
 * Fetches the manifest of an image from the sources that hold it.
 *
 *   asking one source ─tree─▶ receiving groups from several ─every group is here─▶ done
 *          └─ this peer holds an earlier image of the disk: only the differences come (manifest-changes.ts) ─▶ done
 *
 * One source is asked first, another when that one is silent for MANIFEST_MS. The tree is verified by the image's name,
 * and each group by the tree. Groups of an earlier attempt are on disk; only the others are requested, from at most
 * MANIFEST_SOURCES_MAX sources with MANIFEST_GROUPS_AHEAD groups each. The groups of a silent source are requested from
 * the others. Memory holds at most one group of each source.
 *
 * Invariants: `found` is called once, when the manifest is on disk; a verified group is never requested again, even
 * after a restart; a source that sends data of another image is reported as `bad`.
 */
import { failureOf, type Failure } from '../../protocols/errors.ts'
import type { ImageId } from '../../protocols/ids.ts'
import { MANIFEST_GROUPS_AHEAD, MANIFEST_SOURCES_MAX, NO_SOURCE_MS } from '../../protocols/limits.ts'
import type { Hello } from '../../protocols/swarm/messages.ts'
import { isSameSize } from '../../storage/images/changes.ts'
import type { ManifestDraft, ManifestStore } from '../../storage/images/chunk-store.ts'
import { type Manifest, sizeFault } from '../../storage/images/manifest.ts'
import { decodeGroup } from '../../storage/images/manifest-form.ts'
import {
  groupChunks,
  groupCount,
  GROUP_CHUNKS,
  isGroup,
  isTree,
  type Tree,
} from '../../storage/images/merkle.ts'
import type { ManifestEvent } from './conversation.ts'
import type { SourceChannel, SourceChannels } from './source-channels.ts'
import { ManifestChanges } from './manifest-changes.ts'

/** If no source has sent manifest data for this long, another source is asked as well. */
const MANIFEST_MS = 1_000
/**
 * How long one source of an image's manifest may be silent while other sources are sending. Sources may share a slow
 * link and take turns on it.
 */
const MANIFEST_TURN_MS = 5_000

type Callbacks = {
  /** Asks the source for the manifest, either starting with `terms.group` or as differences. */
  askManifest(channel: SourceChannel, terms: Pick<Hello, 'group' | 'changes'>): void
  found(manifest: Manifest): void
  bad(channel: SourceChannel, why: string): void
  failed(failure: Failure): void
}

/** The state of the manifest requests to one source. */
type Fetch = {
  lastDataMs: number
  /** Whether the source can send individual groups of the manifest. */
  sendsGroups: boolean
  readonly requested: Set<number>
  changes?: ManifestChanges
}

export class ManifestSearch {
  readonly #image: ImageId
  readonly #channels: SourceChannels
  readonly #manifests: ManifestStore
  readonly #callbacks: Callbacks
  readonly #fetches = new Map<SourceChannel, Fetch>()
  /** When any source last sent a part of the manifest, and when one was last asked. */
  #lastDataMs = 0
  #lastRequestMs = 0
  #like: Manifest | undefined
  #tree: Tree | undefined
  #draft: ManifestDraft | undefined
  /** The groups of the manifest's chunk hashes that are not on disk yet. */
  readonly #missing = new Set<number>()
  /** The groups of chunk hashes that arrived before the manifest's draft on disk was open, at most one from each source. */
  #early: { channel: SourceChannel; group: number; encoded: Uint8Array }[] = []
  /** Whether every group of the manifest has arrived. */
  #isComplete = false
  #ended = false

  constructor(image: ImageId, channels: SourceChannels, manifests: ManifestStore, callbacks: Callbacks) {
    this.#image = image
    this.#channels = channels
    this.#manifests = manifests
    this.#callbacks = callbacks
  }

  /**
   * Loads the groups of the manifest's chunk hashes that an earlier download attempt has stored, and calls `then` if
   * sources must be asked for more. `like` is an earlier image of the same disk.
   */
  resume(like: Manifest | undefined, then: () => void): void {
    this.#like = like
    this.#manifests.pending(this.#image, (outcome) => {
      const tree = outcome.ok ? outcome.value : undefined
      if (tree === undefined || this.#ended) return then()
      this.#openDraft(tree, 0, then)
    })
  }

  get lastDataMs(): number {
    return this.#lastDataMs
  }

  /** Starts the timeout for the first answer. */
  start(nowMs: number): void {
    this.#lastDataMs = nowMs
  }

  /**
   * Asks a newly connected source for the manifest, if no other source is being asked or some groups of the manifest
   * are left to request.
   */
  connected(channel: SourceChannel, nowMs: number): void {
    if (this.#ended) return
    const asked = this.#channels.open().filter(({ isAskedForManifest }) => isAskedForManifest)
    if (asked.length === 0 || this.#hasWork(asked.length, nowMs)) this.#ask(channel, nowMs)
  }

  /**
   * Asks further sources for the manifest and requests further groups of its hashes as needed. Returns false if no
   * source has sent anything for NO_SOURCE_MS.
   */
  tick(nowMs: number): boolean {
    if (this.#ended) return true
    const open = this.#channels.open()
    const asked = open.filter(({ isAskedForManifest }) => isAskedForManifest)
    const idle = open.find((channel) => !channel.isAskedForManifest && !channel.lacksManifest)
    const silentMs = nowMs - Math.max(this.#lastDataMs, this.#lastRequestMs)
    const isNeeded = asked.length === 0 || silentMs > MANIFEST_MS || this.#hasWork(asked.length, nowMs)
    if (idle !== undefined && isNeeded) this.#ask(idle, nowMs)
    for (const channel of asked) this.#requestGroups(channel, nowMs)
    return nowMs - this.#lastDataMs < NO_SOURCE_MS
  }

  receive(channel: SourceChannel, event: ManifestEvent, nowMs: number): void {
    if (this.#ended) return
    this.#lastDataMs = nowMs
    const fetch = this.#fetchOf(channel, nowMs)
    fetch.lastDataMs = nowMs
    switch (event.kind) {
      case 'tree':
        fetch.sendsGroups = true
        // A source that sends the differences from an earlier manifest does not send the group of chunk hashes that the
        // `hello` requested.
        if (event.changes === true) fetch.requested.clear()
        return this.#receiveTree(channel, { image: this.#image, ...event }, nowMs)
      case 'group':
        return this.#receiveGroup(channel, event.group, event.encoded, nowMs)
      case 'group-part':
        return
      case 'leaves':
      case 'slices':
        if (fetch.changes === undefined) return this.#callbacks.bad(channel, 'changes of a manifest, unasked')
        return fetch.changes.receive(event)
    }
  }

  lost(channel: SourceChannel): void {
    this.#fetches.get(channel)?.changes?.stop()
    this.#fetches.delete(channel)
    this.#early = this.#early.filter((early) => early.channel !== channel)
  }

  stop(): void {
    this.#ended = true
    for (const { changes } of this.#fetches.values()) changes?.stop()
    this.#fetches.clear()
    this.#early = []
    this.#draft?.drop()
    this.#draft = undefined
  }

  // Requests -------------------------------------------------------------------------------------------------------

  #ask(channel: SourceChannel, nowMs: number): void {
    const fetch = this.#fetchOf(channel, nowMs)
    fetch.lastDataMs = nowMs
    channel.isAskedForManifest = true
    channel.helloMs = nowMs
    this.#lastRequestMs = nowMs
    // The number of the manifest's groups is unknown before its hash tree arrives, but group 0 always exists.
    const group = this.#nextGroup(nowMs) ?? 0
    fetch.requested.add(group)
    this.#callbacks.askManifest(channel, { group, ...(this.#like && !this.#tree && { changes: true }) })
  }

  #requestGroups(channel: SourceChannel, nowMs: number): void {
    const fetch = this.#fetches.get(channel)
    if (fetch?.sendsGroups !== true || this.#draft === undefined) return
    if (fetch.requested.size > 0 && !this.#isResponsive(fetch, nowMs)) return
    // A source's silence counts only while it has requests.
    if (fetch.requested.size === 0) fetch.lastDataMs = nowMs
    const groups: number[] = []
    while (fetch.requested.size < MANIFEST_GROUPS_AHEAD) {
      const group = this.#nextGroup(nowMs)
      if (group === undefined) break
      fetch.requested.add(group)
      groups.push(group)
    }
    if (groups.length > 0) channel.conversation?.groups(groups)
  }

  /** Returns a missing group of the manifest's chunk hashes that is not requested from any responsive source. */
  #nextGroup(nowMs: number): number | undefined {
    const responsive = [...this.#fetches.values()].filter((fetch) => this.#isResponsive(fetch, nowMs))
    for (const group of this.#missing)
      if (!responsive.some(({ requested }) => requested.has(group))) return group
    return undefined
  }

  #isResponsive({ lastDataMs }: Fetch, nowMs: number): boolean {
    const isQuiet = nowMs - this.#lastDataMs > MANIFEST_MS
    return nowMs - lastDataMs <= (isQuiet ? MANIFEST_MS : MANIFEST_TURN_MS)
  }

  #hasWork(asked: number, nowMs: number): boolean {
    return asked < MANIFEST_SOURCES_MAX && this.#nextGroup(nowMs) !== undefined
  }

  #fetchOf(channel: SourceChannel, nowMs: number): Fetch {
    let fetch = this.#fetches.get(channel)
    if (fetch === undefined)
      this.#fetches.set(channel, (fetch = { lastDataMs: nowMs, sendsGroups: false, requested: new Set() }))
    return fetch
  }

  // Answers --------------------------------------------------------------------------------------------------------

  #receiveTree(channel: SourceChannel, tree: Tree & Pick<Hello, 'changes'>, nowMs: number): void {
    if (sizeFault(tree) !== undefined || !isTree(tree))
      return this.#callbacks.bad(channel, 'a tree of another image')
    const like = this.#like
    const fetch = this.#fetchOf(channel, nowMs)
    const byGroups = (): void => {
      if (this.#tree === undefined) this.#openDraft(tree, Math.max(nowMs, this.#lastDataMs))
      else this.#requestGroups(channel, Math.max(nowMs, this.#lastDataMs))
    }
    if (tree.changes !== true || this.#tree !== undefined || like === undefined || !isSameSize(like, tree))
      return byGroups()
    fetch.changes ??= new ManifestChanges(tree, like, this.#manifests, {
      ask: (request) => channel.conversation?.ask(request),
      found: (manifest) => this.#end(manifest),
      givenUp: byGroups,
      bad: (why) => this.#callbacks.bad(channel, why),
    })
  }

  #openDraft(tree: Tree, nowMs: number, then: () => void = () => {}): void {
    this.#tree = tree
    this.#manifests.receive(tree, (outcome) => {
      if (this.#ended) return outcome.ok ? outcome.value.draft.drop() : undefined
      if (!outcome.ok) return this.#fail(outcome.failure)
      this.#draft = outcome.value.draft
      for (const group of outcome.value.missing) this.#missing.add(group)
      if (this.#missing.size === 0) return this.#finish()
      for (const { channel, group, encoded } of this.#early.splice(0))
        this.#receiveGroup(channel, group, encoded, nowMs)
      for (const open of this.#channels.open()) this.#requestGroups(open, nowMs)
      then()
    })
  }

  #receiveGroup(channel: SourceChannel, group: number, encoded: Uint8Array, nowMs: number): void {
    const tree = this.#tree
    if (tree === undefined || group >= groupCount(tree))
      return this.#callbacks.bad(channel, 'a group out of turn')
    if (this.#isComplete) return
    if (this.#draft === undefined) {
      if (this.#early.some((early) => early.channel === channel))
        return this.#callbacks.bad(channel, 'groups that were not requested')
      this.#early.push({ channel, group, encoded })
      return
    }
    this.#fetches.get(channel)?.requested.delete(group)
    if (this.#missing.has(group)) {
      const hashes = tryDecode(encoded, groupChunks(tree, group))
      if (hashes === undefined || !isGroup(tree, group, hashes))
        return this.#callbacks.bad(channel, `hashes that are not of the image, in group ${group}`)
      try {
        this.#draft.set(group * GROUP_CHUNKS, hashes)
      } catch (error) {
        return this.#fail(failureOf(error))
      }
      this.#missing.delete(group)
      if (this.#missing.size === 0) return this.#finish()
    }
    this.#requestGroups(channel, nowMs)
  }

  #finish(): void {
    const draft = this.#draft
    if (draft === undefined || this.#ended) return
    this.#isComplete = true
    this.#draft = undefined
    draft.finish((outcome) => {
      if (this.#ended) return
      if (outcome.ok) this.#end(outcome.value)
      else this.#fail(outcome.failure)
    })
  }

  #end(manifest: Manifest): void {
    if (this.#ended) return
    this.stop()
    this.#callbacks.found(manifest)
  }

  #fail(failure: Failure): void {
    if (this.#ended) return
    this.stop()
    this.#callbacks.failed(failure)
  }
}

function tryDecode(encoded: Uint8Array, chunks: number): Uint8Array | undefined {
  try {
    return decodeGroup(encoded, chunks)
  } catch {
    return undefined
  }
}
