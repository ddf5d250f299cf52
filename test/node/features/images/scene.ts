/** Peers of one site that hold and delete images, on simulated disks, network and time. */
import { PeerRequests } from '../../../../node/api/peer-requests.ts'
import { GarbageCollection } from '../../../../node/features/images/store/garbage-collection.ts'
import { Pins } from '../../../../node/features/images/store/pins.ts'
import { Pruning } from '../../../../node/features/images/store/pruning.ts'
import type { RetentionFacts } from '../../../../node/features/images/store/references.ts'
import { RemoteCopies } from '../../../../node/features/images/store/remote-copies.ts'
import type { PruneItem } from '../../../../node/rpc/views.ts'
import type { ImageId } from '../../../../protocols/ids.ts'
import type { Done, Outcome } from '../../../../protocols/outcome.ts'
import { nothingOutside } from '../../../../simulator/no-gateway.ts'
import { SimStore } from '../../../../simulator/store.ts'
import { holds, type Image, type Peer, Stage } from '../../../migration/swarm/support.ts'
import { Runner } from '../../../../node/base/routine.ts'

export type ImageHost = {
  peer: Peer
  store: SimStore
  pins: Pins
  pruning: Pruning
  remoteCopies: RemoteCopies
  /** Images with a reference from outside, such as a grant. They survive a restart. */
  readonly referenced: Set<ImageId>
  /** Why references may be unknown. */
  whyUnknown: string | undefined
}

export class Scene {
  readonly stage: Stage
  /** Images that the site has named. */
  readonly named = new Set<ImageId>()
  readonly hosts: ImageHost[] = []

  constructor(seed: number, availability: readonly (readonly Image[])[]) {
    this.stage = new Stage(seed)
    for (const [at, images] of availability.entries()) {
      const peer = this.stage.peer(
        `p${at}`,
        'one',
        images.map((image) => ({ image })),
      )
      const store = new SimStore(this.stage.world, peer.id)
      const host = { peer, store, referenced: new Set<ImageId>(), whyUnknown: undefined }
      this.hosts.push(Object.assign(host, this.#parts(host)))
    }
  }

  /** Cuts the power of a host and starts its peer again. */
  restart(host: ImageHost): void {
    host.store.crash()
    host.peer = this.stage.restart(host.peer)
    host.store = host.store.reopen()
    Object.assign(host, this.#parts(host))
  }

  prune(
    host: ImageHost,
    terms: { dryRun?: boolean; force?: boolean } = {},
  ): { outcome?: Outcome<PruneItem[]> } {
    const run: { outcome?: Outcome<PruneItem[]> } = {}
    runnerOf(host).run(host.pruning.prune({ dryRun: false, force: false, ...terms }), (outcome) => {
      if (run.outcome !== undefined) throw new Error('done twice')
      run.outcome = outcome
    })
    return run
  }

  run(ms: number, check: () => void = () => {}): void {
    this.stage.world.run(this.stage.world.nowMs + ms, check)
  }

  /** Calls a port, and runs until it has answered. */
  settle<T>(call: (done: Done<T>) => void, check?: () => void): T {
    const answers: Outcome<T>[] = []
    call((answer) => answers.push(answer))
    for (let ms = 0; answers.length === 0 && ms < 10_000; ms++) this.run(1, check)
    const [outcome] = answers
    if (outcome?.ok !== true) throw new Error(JSON.stringify(outcome ?? 'no answer'))
    return outcome.value
  }

  #parts(
    host: Pick<ImageHost, 'peer' | 'store' | 'referenced'>,
  ): Pick<ImageHost, 'pins' | 'pruning' | 'remoteCopies'> {
    const { peer, store, referenced } = host
    const { chunks, manifests, sim } = peer
    const { transport, directory, life } = sim
    const pins = new Pins(store)
    const handlers = {
      'image.vouch': ({ images }: { images: ImageId[] }, done: Done<unknown>) =>
        runnerOf(host).run(remoteCopies.answer(images), done),
    }
    const rpc = new PeerRequests(
      transport,
      handlers,
      (request, send, done) => send(request.params, done),
      (failure) => failure,
    )
    const remoteCopies: RemoteCopies = new RemoteCopies({ clock: life.clock, chunks, manifests }, rpc)
    const facts: RetentionFacts = {
      references: () =>
        new Map(
          [...referenced, ...pins.list().map(({ image }) => image)].map((image) => [
            image,
            [{ kind: 'pin' }],
          ]),
        ),
      mustSurvive: () => this.named,
      whyUnknown: () => (host as ImageHost).whyUnknown,
      otherPeers: () => this.hosts.map(({ peer: { id } }) => id).filter((id) => id !== peer.id),
      isOfSite: () => true,
      imageName: () => '',
      peerName: (id) => id,
    }
    const gateway = nothingOutside(this.stage.world)
    const ports = { clock: life.clock, chunks, directory, gateway, manifests }
    const points = () => ({ *deleteSpare() {}, spareImages: () => new Map<string, string>() })
    const pruning = new Pruning({
      ...ports,
      facts,
      points,
      remoteCopies,
      garbage: new GarbageCollection(ports),
    })
    return { pins, pruning, remoteCopies }
  }
}

/** Whether a host has an image completely, with its manifest. */
export const isComplete = ({ peer }: ImageHost, image: Image): boolean =>
  peer.manifests.list().includes(image.manifest.image) && holds(peer, image)

export const runnerOf = ({ peer }: Pick<ImageHost, 'peer'>): Runner => new Runner(peer.sim.life.clock)
