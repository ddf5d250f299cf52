/**
 * Publishes revisions of one fleet in a simulated mesh, with the requests of `godwit apply`. A simulated guest writes
 * its counter to its first disk, so that is the data disk here, and updates replace the second disk.
 */
import { writeRevision } from '../node/features/fleets/rules/revision-file.ts'
import type { Revision } from '../node/features/fleets/rules/revision.ts'
import { planRevision } from '../node/features/fleets/rules/waves.ts'
import type { Answer, Method } from '../node/rpc/operations.ts'
import { fleetNamed, type MeshFleet } from '../node/state/fleets/mesh-fleets.ts'
import { fleetAt } from '../node/state/fleets/site-fleets.ts'
import type { FleetReport } from '../protocols/fleets.ts'
import type { Cluster } from './cluster.ts'
import { type SimGuestImage, simGuestImage } from './guest.ts'
import type { SimHost } from './host.ts'

export const FLEET = 'simulated'
const SIZE = { bytes: 16 * 1_024, chunkBytes: 4_096, dataChunks: 1 }
const RETRY_MS = 500

export type Release = {
  readonly sites: readonly string[]
  /** The `update` section of the fleet's file. */
  readonly update: object
  readonly count?: number
  readonly memoryMiB?: number
  readonly prune?: readonly string[]
  readonly isBroken?: boolean
  /** The number of data chunks in the revision's system image. */
  readonly chunks?: number
}

export class SimFleet {
  readonly data = simGuestImage({ ...SIZE, seed: 0 })
  /** The uploaded revisions by the id of their file, including revisions whose publication got no answer. */
  readonly #sent = new Map<string, { readonly revision: Revision; readonly isBroken: boolean }>()
  readonly #cluster: Cluster
  readonly #office: SimHost
  readonly #project: string
  #releases = 0

  /** @param office The host on which the operator types commands. */
  constructor(cluster: Cluster, office: SimHost, project = 'default') {
    this.#cluster = cluster
    this.#office = office
    this.#project = project
  }

  /** Returns the fleet's record from the state of the mesh's leader. */
  agreed(): MeshFleet | undefined {
    return fleetNamed(this.#cluster.leader('mesh')?.node?.context.agreement.mesh.state ?? {}, FLEET)
  }

  /** Returns the sites that run a broken image although they were not in the first wave of any broken revision. */
  brokenBeyondPilots(): string[] {
    const broken = [...this.#sent.values()].filter(({ isBroken }) => isBroken)
    return this.#cluster.hosts
      .filter(runsBroken)
      .map(({ terms }) => terms.site)
      .filter((site) => broken.every(({ revision }) => revision.sites[site]?.wave !== 1))
  }

  /** Publishes a revision with a new system image. It retries until it succeeds, or until `publish` is called again. */
  publish(release: Release, done: (revision: Revision) => void = () => {}): void {
    const { count = 1, isBroken = false, memoryMiB = 64, prune = [], sites, update } = release
    const seed = ++this.#releases
    const size = release.chunks && {
      bytes: (release.chunks + 3) * SIZE.chunkBytes,
      dataChunks: release.chunks,
    }
    const images = { data: this.data, system: simGuestImage({ ...SIZE, ...size, seed, isBroken }) }
    const name = FLEET
    const project = this.#project
    const vm = { memoryMiB, disks: [{ image: 'data' }, { image: 'system', replace: true }] }
    const draft = {
      fleet: name,
      project,
      template: { fleet: name, project, count, vm, update: { checks: ['selftest'], ...update } },
      images: { data: listed(images.data), system: listed(images.system) },
      sites: Object.fromEntries(sites.map((site) => [site, { values: { name: site } }])),
      prune,
    }
    const ask = <M extends Method>(method: M, params: object, then: (answer: Answer<M>) => void): void =>
      this.#cluster.ask<Answer<M>>(this.#office, method, { name, ...params }, (outcome) => {
        if (seed !== this.#releases) return
        if (outcome.ok) return then(outcome.value)
        this.#cluster.world.record(`${method}: ${JSON.stringify(outcome.failure)}`)
        this.#cluster.world.after(RETRY_MS, plan)
      })
    const published = (revision: Revision): void => {
      this.#cluster.world.record(
        `revision ${revision.number}: ${JSON.stringify({ count, isBroken, memoryMiB, prune })}`,
      )
      done(revision)
    }
    const commit = (revision: Revision, params: object, without: readonly string[]): void =>
      ask('fleet.publish', { ...params, without }, ({ isPublished, refusals }) =>
        isPublished
          ? published(revision)
          : commit(revision, params, [...without, ...refusals.map(({ id }) => id)]),
      )
    const plan = (): void => {
      for (const image of Object.values(images)) this.importImage(this.#office, image)
      ask('fleet.base', {}, ({ candidate, newest, stable, ...base }) => {
        const revision = planRevision(
          { base, stable: this.#numbered(stable), candidate: this.#numbered(candidate) },
          draft,
        )
        ask(
          'fleet.upload',
          { project, part: writeRevision(revision).toString('base64'), after: [] },
          (file) => {
            this.#sent.set(file.image, { revision, isBroken })
            commit(revision, { project, file, newest, stable }, [])
          },
        )
      })
    }
    plan()
  }

  /**
   * Imports an image at a host, unless the host's site already has it.
   * @returns The image's name.
   */
  importImage(host: SimHost, image: SimGuestImage): string {
    const name = `image-${image.manifest.image.slice(0, 8)}`
    this.#cluster.images.set(name, image)
    if (host.node?.context.agreement.site.state.images[name] === undefined)
      this.#cluster.ask(host, 'image.import', { name, path: name, format: 'raw' }, () => {})
    return name
  }

  #numbered(wanted: number): Revision | undefined {
    const fleet = fleetNamed(this.#office.node?.context.agreement.mesh.state ?? {}, FLEET)
    return this.#sent.get(fleet?.revisions.find(({ number }) => number === wanted)?.file.image ?? '')
      ?.revision
  }
}

/** Returns the fleet's report from the log of the host's site. */
export const reportAt = ({ node }: SimHost): FleetReport | undefined =>
  fleetAt(node?.context.agreement.site.state ?? {}, FLEET).head.report

export const runsBroken = ({ disks, hypervisor }: SimHost): boolean =>
  hypervisor.runningGuests().some(({ vm }) => disks.isBroken(vm))

const listed = ({ frames, manifest: { bytes, chunkBytes, image } }: SimGuestImage) => ({
  image,
  bytes,
  dataBytes: frames.size * chunkBytes,
})
