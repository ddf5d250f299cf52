/**
 * Three hosts with one guest, which many moves under faults have in common. Each host is cut off by its own link where the machine has
 * network namespaces (test/lab).
 */
import { join } from 'node:path'
import type { GroupView } from '../../node/rpc/views.ts'
import { createGuest, importGuest } from '../e2e/guests.ts'
import { Mesh, type Peer } from '../e2e/support.ts'
import { type Lab, openLab } from '../lab/lab.ts'
import type { Scope } from './plan.ts'
import { Witness } from './witness.ts'

const NAMES = ['crane', 'mast', 'buoy']
const LAUNCHER = join(import.meta.dirname, 'launcher.mjs')
const LINK = { rateMbit: 400, rttMs: 2 }
const VM = 'till'

export type Scene = {
  readonly mesh: Mesh
  /** Cuts are possible unless `link` is 'loopback'. */
  readonly lab: Lab
  readonly vm: { readonly id: string; readonly name: string }
  readonly witness: Witness
  /** The leader of the group whose log decides. */
  leader(): Promise<Peer>
  close(): Promise<void>
}

/** @param scope 'site': all hosts are in one site; 'mesh': each has its own. */
export async function openScene(scope: Scope): Promise<Scene> {
  const lab = await openLab({ sites: NAMES.map((name) => ({ name, peers: [name] })), ...LINK })
  const mesh = new Mesh()
  let witness: Witness | undefined
  const close = async (): Promise<void> => {
    witness?.close()
    await mesh.close(() => lab.close())
  }
  try {
    for (const name of NAMES)
      await mesh.peer(name, scope === 'site' ? 'harbour' : `at-${name}`, {
        driver: 'tcg',
        launcher: LAUNCHER,
        prefix: lab.exec(name, name),
        address: lab.address(name, name),
      })
    await mesh.form(...mesh.peers)
    const [first] = mesh.peers as [Peer, ...Peer[]]
    await importGuest(mesh, first, 'tiny')
    const { id } = await createGuest(mesh, first, VM, 'tiny')
    witness = new Witness(id, new Map(mesh.peers.map(({ name, folder }) => [name, folder])))
    return {
      mesh,
      lab,
      vm: { id, name: VM },
      witness,
      async leader() {
        const groups = await mesh.ask<GroupView[]>(first, 'raft.list')
        const group = groups.find((each) => (each.group === 'mesh') === (scope === 'mesh'))
        return mesh.peers.find(({ name }) => group?.leader.endsWith(name)) ?? first
      },
      close,
    }
  } catch (error) {
    await close()
    throw error
  }
}
