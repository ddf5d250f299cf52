/** Implements `--map-bridge br1=lan`, which rewrites a VM's spec for a destination whose bridges have other names. */
import { specOf, writeSpec } from './stored-spec.ts'

/** Maps bridge names at the source, or single NICs (`nicKey`), to bridge names at the destination. */
export type BridgeMap = Readonly<Record<string, string>>

/** Returns the key for the NIC at this index. No bridge has a slash in its name. */
export const nicKey = (index: number): string => `/${index}`

/**
 * Returns the spec with its bridges renamed, or the unchanged text if no NIC uses a mapped bridge. The move's source
 * keeps its own spec until the log has given the VM to the destination.
 */
export function withBridges(stored: { readonly spec: string }, map: BridgeMap = {}): string {
  const spec = specOf(stored)
  const nics = spec.nics.map((nic, at) => {
    const key = nic.bridge && [nicKey(at), nic.bridge].find((each) => Object.hasOwn(map, each))
    return key ? { ...nic, bridge: map[key] } : nic
  })
  return nics.every((nic, at) => nic === spec.nics[at]) ? stored.spec : writeSpec({ ...spec, nics })
}

/**
 * Returns the inverse map, for a move back. Returns `undefined` if two source bridges map to the same bridge, because a
 * NIC on that bridge could belong to either.
 */
export function wayBack(stored: { readonly spec: string }, map: BridgeMap = {}): BridgeMap | undefined {
  const bridges = specOf(stored).nics.flatMap(({ bridge }) => bridge ?? [])
  const back = Object.fromEntries(bridges.map((bridge) => [map[bridge] ?? bridge, bridge]))
  if (Object.keys(back).length < new Set(bridges).size) return undefined
  return Object.fromEntries(Object.entries(back).filter(([there, here]) => there !== here))
}
