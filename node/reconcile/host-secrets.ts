/**
 * Opens envelopes of sealed secrets (node/vm/user-data/envelope.ts) on this host. A host that is not a recipient of an envelope
 * asks the other hosts of its site to add it, and stores the result with the VM's user data. From then on it can start
 * that VM without help.
 *
 * Invariant: an envelope is opened only at its site and for its project, and only a host of that site or of its
 * escrow is added to it.
 */
import type { Failure } from '../../protocols/errors.ts'
import type { PeerId, VmId } from '../../protocols/ids.ts'
import { ESCROW_HOSTS, SEALED_HOSTS_MAX } from '../../protocols/limits.ts'
import { type Done, failed, ok } from '../../protocols/outcome.ts'
import type { Identity } from '../../storage/records.ts'
import { firstFound } from '../base/tasks.ts'
import type { Rpc } from '../rpc/rpc.ts'
import { DEFAULT_PROJECT } from '../state/access/projects.ts'
import {
  audienceOf,
  copiedFor,
  isCopy,
  sealedAlsoFor,
  type SecretValues,
  unseal,
  whyTooLong,
} from '../vm/user-data/envelope.ts'
import { splitSealed, withSealed } from '../vm/user-data/sealed-user-data.ts'
import { fillSecrets } from '../vm/user-data/secret-filling.ts'
import type { UserDataFiles } from '../vm/user-data/user-data-files.ts'

/** The X25519 keys: `own` is this host's private key, and `of` returns a peer's public key. */
export type SealingKeys = { readonly own: Uint8Array; of(peer: PeerId): Uint8Array }

type Ports = {
  readonly userData: UserDataFiles
  readonly secrets: { make(): Uint8Array; keys(done: Done<SealingKeys>): void }
}
type Site = {
  readonly rpc: Pick<Rpc, 'call'>
  hosts(): readonly PeerId[]
  /** Returns the peers that may keep this site's secrets: those of its escrow, and on a spare those that have ordered it. */
  escrows?(): readonly PeerId[]
  /** Returns the name of a peer's site, if this site's escrow names it. */
  escrowSiteOf?(peer: PeerId): string | undefined
  /** Returns the VM's user data, with its secrets as the VM's fleet has last encrypted them. */
  ofFleet?(vm: VmId): string | undefined
}
type Owner = { readonly name: string; readonly project?: string | undefined }
/**
 * The decrypted secrets, with a version of their encrypted envelope that this host can decrypt without the help of
 * other hosts.
 */
export type Opened = { readonly values: SecretValues; readonly envelope: string }

/**
 * The timeout for asking another host in the LAN to add this host to the recipients of sealed secrets. The request that
 * stores user data waits for this, and must not time out.
 */
const SHARE_MS = 2_000

export class HostSecrets {
  readonly #identity: Identity
  readonly #ports: Ports
  readonly #site: Site

  constructor(identity: Identity, ports: Ports, site: Site) {
    this.#identity = identity
    this.#ports = ports
    this.#site = site
  }

  /**
   * The port for user data, wrapped so that `put` first gets this host added to the recipients of the VM's sealed
   * secrets. A standby needs the secrets when the VM's host no longer answers.
   */
  get files(): UserDataFiles {
    const { userData } = this.#ports
    return {
      ...userData,
      put: (vm, text, done) => {
        const envelope = this.#ofSite(splitSealed(text).envelopes)
        if (envelope === undefined) return userData.put(vm, text, done)
        this.#unseal(envelope, (opened) =>
          userData.put(
            vm,
            text.replace(envelope, () => opened?.envelope ?? envelope),
            done,
          ),
        )
      },
    }
  }

  /** Fills the secrets into stored user data, which gives the text that the guest gets. */
  fill(vm: VmId, owner: Owner, stored: string, done: Done<string>): void {
    const { envelopes, text } = splitSealed(stored)
    if (envelopes.length === 0) return done(ok(stored))
    this.#openAny(vm, owner, envelopes, (opened) => {
      if (!opened.ok) return done(opened)
      const { envelope, values } = opened.value
      const filled = fillSecrets(text, values)
      if ('why' in filled) return done(failed({ code: 'USAGE', why: filled.why }))
      const before = this.#ofSite(envelopes) ?? envelope
      if (before === envelope) return done(ok(filled.text))
      // A failure to store the re-encrypted secrets, as on a full disk, does not stop the guest: the next start asks
      // the other hosts again to add this host as a recipient.
      this.#ports.userData.put(
        vm,
        stored.replace(before, () => envelope),
        () => done(ok(filled.text)),
      )
    })
  }

  /**
   * Opens the VM's envelope of sealed secrets, or else its fleet's newest envelope. A spare host restores the VM from a
   * recovery point that was sealed only for the earlier hosts.
   */
  #openAny(vm: VmId, owner: Owner, envelopes: readonly string[], done: Done<Opened>): void {
    this.open(owner, envelopes, (opened) => {
      const newest = opened.ok ? undefined : this.#site.ofFleet?.(vm)
      if (newest === undefined || this.#ofSite(envelopes) === undefined) return done(opened)
      this.open(owner, splitSealed(newest).envelopes, (again) => done(again.ok ? again : opened))
    })
  }

  open({ name, project = DEFAULT_PROJECT }: Owner, envelopes: readonly string[], done: Done<Opened>): void {
    const refuse = (why: Extract<Failure, { code: 'SEALED' }>['why']): void =>
      done(failed({ code: 'SEALED', vm: name, site: this.#identity.siteName, why }))
    const envelope = this.#ofSite(envelopes)
    if (envelope === undefined) return refuse('site')
    if (audienceOf(envelope).project !== project) return refuse('project')
    this.#unseal(envelope, (opened) => (opened === undefined ? refuse('hosts') : done(ok(opened))))
  }

  /**
   * Adds another host to an envelope's recipients. Gives undefined if this host cannot open the envelope, or if the
   * other host is not allowed to.
   */
  share(envelope: string, host: PeerId, done: (envelope: string | undefined) => void): void {
    if (this.#ofSite([envelope]) === undefined || !this.#site.hosts().includes(host)) return done(undefined)
    this.add(envelope, host, done)
  }

  /**
   * Seals the stored user data of a recovery point also for those holders of the point that are hosts of this site or of
   * its escrow. They can then pass the secrets to a new host of this site. A site of the escrow also gets a copy of its
   * own, with which it can start the VM.
   */
  forHolders(stored: string, holders: readonly PeerId[], done: Done<string>): void {
    const { envelopes, text } = splitSealed(stored)
    const envelope = this.#ofSite(envelopes)
    const escrow = Map.groupBy(holders, (peer) => this.#site.escrowSiteOf?.(peer) ?? '')
    escrow.delete('')
    const near = holders.filter((peer) => this.#site.hosts().includes(peer))
    const far = [...escrow.values()].flatMap((peers) => peers.slice(0, ESCROW_HOSTS))
    const hosts = [...far, ...near].slice(0, SEALED_HOSTS_MAX - 1)
    if (envelope === undefined || (hosts.length === 0 && !envelopes.some(isCopy))) return done(ok(stored))
    const { secrets } = this.#ports
    secrets.keys((keys) => {
      if (!keys.ok) return done(keys)
      const { own } = keys.value
      const newKey = (): Uint8Array => secrets.make()
      let sealed = envelope
      // Each new recipient of the sealed secrets may push out the oldest recipient, so this host adds itself again
      // first.
      for (const host of [this.#identity.peer, ...hosts])
        sealed = sealedAlsoFor(sealed, own, keys.value.of(host), newKey) ?? sealed
      // A VM that has come back from a replica has that replica's copies, whose values may be outdated.
      const others = envelopes.filter((each) => each !== envelope && !isCopy(each))
      let result = [sealed, ...others].reduce(withSealed, text)
      for (const [site, peers] of escrow) {
        if (others.some((each) => audienceOf(each).site === site)) continue
        const copy = copiedFor(
          envelope,
          own,
          { site, hosts: peers.map((peer) => keys.value.of(peer)) },
          newKey,
        )
        if (copy !== undefined && whyTooLong(withSealed(result, copy)) === undefined)
          result = withSealed(result, copy)
      }
      done(ok(result))
    })
  }

  /**
   * Adds a host to the recipients that can open an envelope of sealed secrets. The caller must have checked that the
   * host belongs to the envelope's site.
   */
  add(envelope: string, host: PeerId, done: (envelope: string | undefined) => void): void {
    const { secrets } = this.#ports
    secrets.keys((keys) =>
      done(
        keys.ok
          ? sealedAlsoFor(envelope, keys.value.own, keys.value.of(host), () => secrets.make())
          : undefined,
      ),
    )
  }

  #ofSite(envelopes: readonly string[]): string | undefined {
    return envelopes.find((each) => audienceOf(each).site === this.#identity.siteName)
  }

  #unseal(envelope: string, done: (opened: Opened | undefined) => void): void {
    const { peer: self } = this.#identity
    this.#ports.secrets.keys((keys) => {
      if (!keys.ok) return done(undefined)
      const read = (text = ''): Opened | undefined => {
        const values = unseal(text, keys.value.own)
        return values && { values, envelope: text }
      }
      const own = read(envelope)
      if (own !== undefined) return done(own)
      const hosts = this.#site.hosts().filter((peer) => peer !== self)
      const ask = (peer: PeerId, found: typeof done): void =>
        this.#site.rpc.call(
          peer,
          hosts.includes(peer) ? 'secrets.share' : 'secrets.hand-over',
          { envelope, host: self },
          (told) => found(told.ok ? read(told.value.envelope) : undefined),
          { timeoutMs: SHARE_MS },
        )
      const escrows = (this.#site.escrows?.() ?? []).filter((peer) => peer !== self)
      firstFound([...new Set([...hosts, ...escrows])], ask, done)
    })
  }
}
