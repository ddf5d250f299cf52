/** An office and shops with a real peer each, 5 Mbit/s and 40 ms apart, and the files of a fleet of tills (test/guest/till.sh). */
import { execFile } from 'node:child_process'
import { mkdirSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { promisify } from 'node:util'
import type { FleetStatus } from '../../node/rpc/operations/rollouts.ts'
import { Mesh, must, type Peer, until } from '../e2e/support.ts'
import { smallImage } from '../guest/server-image.ts'
import { type Lab, openLab } from './lab.ts'

/** For a download and some boots under TCG. */
export const ROLLOUT_MS = 300_000

const fleetFile = (image: string, memory: string): string => `fleet: till
sites: shops.csv
vm:
  memory: ${memory}
  disks:
    - { image: ${image}, replace: true }
    - { size: 256MiB }
  nics: [{ kind: user, forwards: ['5432:5432'] }]
update:
  waves: [ring = pilot, 100%]
  checks: [selftest]
  deadline: 90s
  bake: 3s
`

/** @param names The first is the pilot. Each peer has the name of its site. */
export async function openShops(...names: string[]): Promise<Shops> {
  const sites = ['office', ...names].map((name) => ({ name, peers: [name] }))
  const lab = await openLab({ sites, rateMbit: 5, rttMs: 40 })
  if (lab.link === 'loopback') throw new Error(`no network namespaces: ${lab.why}`)
  return new Shops(lab, names)
}

export class Shops {
  readonly mesh = new Mesh()
  readonly lab: Lab
  readonly #names: readonly string[]

  constructor(lab: Lab, names: readonly string[]) {
    this.lab = lab
    this.#names = names
  }

  /** Until all shops run `till-1`. Each imports it, which saves minutes. */
  async start(): Promise<void> {
    const { lab, mesh } = this
    for (const name of ['office', ...this.#names]) {
      const place = { prefix: lab.exec(name, name), address: lab.address(name, name) }
      await mesh.peer(name, name, { driver: 'tcg', memoryMiB: 1_024, ...place })
    }
    await mesh.form(...mesh.peers)
    const file = await this.release('till-1', 'good', 0)
    for (const name of this.#names) await this.godwit(name, `image import first ${file}`)
    await this.apply('till-1')
    await this.untilCurrent(1, this.#names)
  }

  peer(site: string): Peer {
    return this.mesh.peers.find(({ name }) => name === site) as Peer
  }

  /** @returns What it has printed. @throws Error unless it exits with 0. */
  async godwit(site: string, line: string): Promise<string> {
    return must(await this.mesh.godwit(this.peer(site), line.split(' '), { limitMs: ROLLOUT_MS })).out
  }

  /** Builds an image, and imports it at the office. @returns Its file. */
  async release(name: string, kind: 'broken' | 'good', newMiB: number): Promise<string> {
    const recipe = join(import.meta.dirname, '../guest/till.sh')
    const file = join(this.mesh.folder, `${name}.raw`)
    await promisify(execFile)(recipe, [await smallImage('database'), file, name, kind, String(newMiB)])
    await this.godwit('office', `image import ${name} ${file}`)
    return file
  }

  async apply(image: string, memory = '128MiB'): Promise<void> {
    const folder = join(this.mesh.folder, 'files')
    const rows = this.#names.map((name, at) => `${name};${at === 0 ? 'pilot' : 'rest'}\r\n`)
    mkdirSync(folder, { recursive: true })
    writeFileSync(join(folder, 'shops.csv'), `\uFEFFName;Ring\r\n${rows.join('')}`)
    writeFileSync(join(folder, 'till.yaml'), fleetFile(image, memory))
    await this.godwit('office', `apply -f ${folder} --yes`)
  }

  async untilStatus(what: string, holds: (status: FleetStatus) => boolean): Promise<void> {
    const look = async (): Promise<boolean> =>
      holds(await this.mesh.ask(this.peer('office'), 'fleet.status', { name: 'till' }))
    await until(what, look, ROLLOUT_MS).catch(async (error: Error) => {
      throw new Error(`${error.message}\n${await this.godwit('office', 'fleet status till')}`)
    })
  }

  untilCurrent(number: number, names: readonly string[]): Promise<void> {
    return this.untilStatus(
      `revision ${number}`,
      ({ sites, stable }) =>
        stable === number &&
        names.every((name) =>
          sites.some(
            ({ revision, site, state }) => site === name && revision === number && state === 'current',
          ),
        ),
    )
  }

  close(): Promise<void> {
    return this.mesh.close(() => this.lab.close())
  }
}
