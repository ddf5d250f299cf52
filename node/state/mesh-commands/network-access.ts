/**
 * Commands for a network's firewall rules and its ingress (../network-entries.ts). The code calls an ingress host an
 * entry, and each published port, LAN route or laptop a way. A recovery applies all these commands, because none ends a
 * VM.
 */
import type { Failure } from '../../../protocols/errors.ts'
import { NETWORKS } from '../../../protocols/features.ts'
import { name, type PeerId, peerId, ulid } from '../../../protocols/ids.ts'
import {
  ENTRY_HOSTS_MAX,
  LAPTOPS_MAX,
  NETWORK_RULES_MAX,
  PUBLISHED_PORTS_MAX,
} from '../../../protocols/limits.ts'
import { ipv4, type NetworkRule, networkRule, portNumber, ruleAction } from '../../../protocols/networks.ts'
import { failed, ok, type Outcome } from '../../../protocols/outcome.ts'
import { integer, type Of, optional, record, tagged } from '../../../protocols/shape.ts'
import { meshRow } from '../commands.ts'
import type { MeshState } from '../mesh.ts'
import {
  entriesOf,
  entryPort,
  heldFields,
  hostPortFields,
  isPort,
  laptop,
  laptopsOf,
  portsOf,
} from '../network-entries.ts'
import { giveBack, type MeshNetwork, networksOf } from '../networks.ts'
import { OPERATOR } from '../access/proposers.ts'

const OF_OPERATOR = { level: NETWORKS, by: OPERATOR, uncommitted: 'applied' } as const

const opening = tagged({
  port: entryPort,
  lan: record({ via: optional(ipv4) }),
  laptop: record({ port: portNumber, laptop }),
})
export type Opening = Of<typeof opening>

const closing = tagged({ port: record(hostPortFields), lan: record({}), laptop: record({ name }) })
export type Closing = Of<typeof closing>

export const NETWORK_ACCESS = {
  /**
   * Opens a published port, a LAN route or a laptop's access on a host. `held` is the network address for a host that
   * is not an ingress host yet.
   */
  'way-open': meshRow({ network: ulid, host: peerId, held: optional(record(heldFields)), way: opening })({
    ...OF_OPERATOR,
    apply: (state, { network: id, host, held, way }) =>
      change(state, id, (network) => {
        const entry = network.entries?.[host] ?? (held && { ...held, ports: [] })
        const isStale = way.kind === 'laptop' && (entry?.laptops?.port ?? way.port) !== way.port
        if (entry === undefined || isStale) return { code: 'NETWORK_CHANGED', network: network.name }
        const refusal = refusesWay(state, network, host, way)
        if (refusal !== undefined) return refusal
        ;(network.entries ??= {})[host] = entry
        if (held !== undefined && held.address !== entry.address) giveBack(network, held)
        if (way.kind === 'lan') entry.lan = way.via === undefined ? {} : { via: way.via }
        else if (way.kind === 'laptop') (entry.laptops ??= { port: way.port, all: [] }).all.push(way.laptop)
        else entry.ports.push(entryPort(way, 'way'))
        return undefined
      }),
  }),

  'way-close': meshRow({ network: ulid, host: peerId, way: closing })({
    ...OF_OPERATOR,
    apply: (state, { network: id, host, way }) =>
      change(state, id, (network) => {
        const entry = network.entries?.[host]
        if (entry === undefined) return
        if (way.kind === 'lan') delete entry.lan
        else if (way.kind === 'port') entry.ports = entry.ports.filter((each) => !isPort(each, way))
        else if (entry.laptops !== undefined) {
          for (const each of entry.laptops.all) if (each.name === way.name) giveBack(network, each)
          entry.laptops.all = entry.laptops.all.filter((each) => each.name !== way.name)
          if (entry.laptops.all.length === 0) delete entry.laptops
        }
        closeIfUnused(network, host)
      }),
  }),

  /**
   * Adds a firewall rule at position `at`, or else at the end. A network has each rule only once, so `at` moves an
   * existing rule.
   */
  'rule-add': meshRow({ network: ulid, rule: networkRule, at: optional(integer(1, NETWORK_RULES_MAX)) })({
    ...OF_OPERATOR,
    apply: (state, { network: id, rule, at }) =>
      change(state, id, (network) => {
        const others = network.rules.filter((each) => !isRule(each, rule))
        if (others.length >= NETWORK_RULES_MAX) return full(network, 'rules', NETWORK_RULES_MAX)
        if (at !== undefined) network.rules = others.toSpliced(at - 1, 0, rule)
        else if (others.length === network.rules.length) network.rules = [...others, rule]
        return undefined
      }),
  }),

  /** Removes a firewall rule by its content, because another command may change the rules' numbers first. */
  'rule-remove': meshRow({ network: ulid, rule: networkRule })({
    ...OF_OPERATOR,
    apply: (state, { network: id, rule }) =>
      change(state, id, (network) => {
        network.rules = network.rules.filter((each) => !isRule(each, rule))
      }),
  }),

  'rule-default': meshRow({ network: ulid, action: ruleAction })({
    ...OF_OPERATOR,
    apply: (state, { network: id, action }) =>
      change(state, id, (network) => {
        network.default = action
      }),
  }),
}

function change(
  state: MeshState,
  id: string,
  run: (network: MeshNetwork) => Failure | undefined,
): Outcome<undefined> {
  const network = state.networks?.[id]
  if (network === undefined) return failed({ code: 'NOT_FOUND', what: 'network', name: id })
  const failure = run(network)
  return failure === undefined ? ok(undefined) : failed(failure)
}

function refusesWay(state: MeshState, network: MeshNetwork, host: PeerId, way: Opening): Failure | undefined {
  const peer = state.peers[host]
  const entry = network.entries?.[host]
  if (peer === undefined) return { code: 'NOT_FOUND', what: 'peer', name: host }
  if (entry === undefined && entriesOf(network).length >= ENTRY_HOSTS_MAX)
    return full(network, 'entry hosts', ENTRY_HOSTS_MAX)
  if (way.kind === 'lan') return undefined
  if (way.kind === 'laptop') {
    const all = laptopsOf(network)
    const twin = all.find((each) => each.name === way.laptop.name || each.key === way.laptop.key)
    if (twin !== undefined) return { code: 'NAME_TAKEN', what: 'laptop', name: twin.name }
    if (all.length >= LAPTOPS_MAX) return full(network, 'laptops', LAPTOPS_MAX)
    if (entry?.laptops !== undefined) return undefined
  } else if (entriesOf(network).flatMap(({ ports }) => ports).length >= PUBLISHED_PORTS_MAX)
    return full(network, 'published ports', PUBLISHED_PORTS_MAX)
  const wanted = { port: way.port, protocol: way.kind === 'port' ? way.protocol : 'udp' }
  const user = networksOf(state).find((each) => portsOf(each, host).some((port) => isPort(port, wanted)))
  return user && { code: 'PORT_IN_USE', host: peer.name, ...wanted, network: user.name }
}

/** Closes all ingress to a network through the host, and frees the addresses of the host and its laptops. */
export function closeEntry(network: MeshNetwork, host: PeerId): void {
  const entry = network.entries?.[host]
  if (entry === undefined) return
  for (const held of [entry, ...(entry.laptops?.all ?? [])]) giveBack(network, held)
  delete network.entries?.[host]
}

export function closeIfUnused(network: MeshNetwork, host: PeerId): void {
  const entry = network.entries?.[host]
  if (entry && !entry.lan && !entry.laptops && entry.ports.length === 0) closeEntry(network, host)
}

const full = (network: MeshNetwork, what: string, max: number): Failure => ({
  code: 'NETWORK_FULL',
  network: network.name,
  what,
  max,
})

const keyOf = ({ action, from, icmpType, ports, protocol, to }: NetworkRule): string =>
  [action, from, to, protocol, ports?.first, ports?.last, icmpType].join()

const isRule = (one: NetworkRule, other: NetworkRule): boolean => keyOf(one) === keyOf(other)
