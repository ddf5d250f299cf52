/** `--map-bridge br1=lan`: the spec under which a VM moves to a host whose bridges have other names. */
import { specOf, writeSpec } from '../../../vm/stored-spec.ts'

/** By the names at the source: the names at the destination. */
export type BridgeMap = Readonly<Record<string, string>>

/** Unchanged text if no card joins one of these bridges. The source keeps its own spec until the VM is taken. */
export function withBridges(stored: { readonly spec: string }, map: BridgeMap = {}): string {
  const spec = specOf(stored)
  const isMapped = spec.nics.some(({ bridge }) => bridge !== undefined && Object.hasOwn(map, bridge))
  if (!isMapped) return stored.spec
  const nics = spec.nics.map((nic) => {
    const bridge = nic.bridge === undefined ? undefined : map[nic.bridge]
    return bridge === undefined ? nic : { ...nic, bridge }
  })
  return writeSpec({ ...spec, nics })
}

/** The map for a move back. Undefined when two bridges of the source are mapped to one: a card on that one could belong to either. */
export function wayBack(stored: { readonly spec: string }, map: BridgeMap = {}): BridgeMap | undefined {
  const bridges = specOf(stored).nics.flatMap(({ bridge }) => bridge ?? [])
  const back = Object.fromEntries(bridges.map((bridge) => [map[bridge] ?? bridge, bridge]))
  if (Object.keys(back).length < new Set(bridges).size) return undefined
  return Object.fromEntries(Object.entries(back).filter(([there, here]) => there !== here))
}
