/** Runs real peers in the two LANs of setting.ts. Each peer is a site of its own, and only the first peer votes in the mesh. */
import type { VmView } from '../../../node/rpc/views.ts'
import { Mesh, must, type Peer, type PeerOptions, type Ran } from '../../e2e/support.ts'
import { keepLogs } from '../../faults/kept-logs.ts'
import type { Lab } from '../../lab/lab.ts'
import { signalAll } from '../../lab/namespaces.ts'
import { SLOW_MS } from './setting.ts'

export class Hosts {
  readonly mesh = new Mesh()
  readonly lab: Lab
  readonly #namespaces = new Map<Peer, string>()

  constructor(lab: Lab) {
    this.lab = lab
  }

  /** The mesh keeps its majority whichever of the later peers are lost. */
  async add(lan: 'far' | 'origin', name: string, options: PeerOptions = {}): Promise<Peer> {
    const inside = this.lab.exec(lan, name)
    const prefix = this.mesh.peers.length === 0 ? inside : [...inside, 'env', 'GODWIT_RAFT_VOTE=false']
    const place = { prefix, address: this.lab.address(lan, name) }
    const peer = await this.mesh.peer(name, `at-${name}`, {
      driver: 'tcg',
      memoryMiB: 2_048,
      diskGiB: 1_024,
      ...place,
      ...options,
    })
    this.#namespaces.set(peer, inside.at(-1) ?? '')
    return peer
  }

  /** Types a command on a host. @throws Error unless the command exits with 0. */
  async type(peer: Peer, line: string | readonly string[], input = ''): Promise<Ran> {
    const words = typeof line === 'string' ? line.split(' ') : line
    return must(await this.mesh.godwit(peer, words, { limitMs: SLOW_MS, input }))
  }

  async view(peer: Peer, vm: string): Promise<VmView | undefined> {
    const shown = await this.mesh.try<{ vm: VmView }>(peer, 'vm.show', { name: vm })
    return shown.ok ? shown.value.vm : undefined
  }

  namespaceOf(peer: Peer): string {
    return this.#namespaces.get(peer) ?? ''
  }

  /** Kills the peer, its guests and every other process of its host. */
  async switchOff(peer: Peer): Promise<void> {
    signalAll(this.namespaceOf(peer), 'SIGKILL')
    await this.mesh.kill(peer)
  }

  /** Keeps the logs of the peers and guests. @returns An error that names their folder. */
  withLogs(error: unknown): Error {
    return new Error(`${(error as Error).message}\nlogs: ${keepLogs(this.mesh)}`, { cause: error })
  }

  close(last: () => void = () => {}): Promise<void> {
    return this.mesh.close(async () => {
      await this.lab.close()
      last()
    })
  }
}
