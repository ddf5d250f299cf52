/** Simulates the files with VMs' user data. A written file is durable at once. */
import type { UserDataFiles } from '../node/vm/user-data/user-data-files.ts'
import { ok } from '../protocols/outcome.ts'
import type { World } from './world.ts'
import { hash } from 'node:crypto'
import type { SealingKeys } from '../node/reconcile/host-secrets.ts'
import { publicKeyOf } from '../node/vm/user-data/envelope.ts'

/** The time to write and sync a small file. */
const WRITE_MS = 3

export class SimUserData implements UserDataFiles {
  readonly #world: World
  readonly #texts: Map<string, string>

  /** @param texts The user data by VM. The map stands for the disk, so it outlives the peer. */
  constructor(world: World, texts = new Map<string, string>()) {
    this.#world = world
    this.#texts = texts
  }

  stored: UserDataFiles['stored'] = () => new Map(this.#texts.keys().map((vm) => [vm, 0]))

  put: UserDataFiles['put'] = (vm, text, done) => {
    this.#texts.set(vm, text)
    this.#world.after(WRITE_MS, () => done(ok(undefined)))
  }

  get: UserDataFiles['get'] = (vm, done) => done(ok(this.#texts.get(vm)))

  remove: UserDataFiles['remove'] = (vm, done) => {
    this.#texts.delete(vm)
    done(ok(undefined))
  }
}

/** Returns sealing keys that are derived from a hash of the peer id, because the id of a simulated peer contains no key. */
export const simSealingKeys = (self: string): SealingKeys => ({
  own: hash('sha256', self, 'buffer'),
  of: (peer) => publicKeyOf(hash('sha256', peer, 'buffer')),
})
