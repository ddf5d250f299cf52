/**
 * Builds the answer of `network check` from the results of the probes. It lists the hops in the order in which a packet
 * passes them, up to the first hop that drops the packet.
 */
import { describeFailure, type Failure } from '../../../protocols/errors.ts'
import type { PeerId } from '../../../protocols/ids.ts'
import { NETWORK_MTU } from '../../../protocols/networks.ts'
import type { Outcome } from '../../../protocols/outcome.ts'
import { printRule } from '../../drivers/network/rule-text.ts'
import type { Answer } from '../../rpc/operations.ts'
import type { Drop, NetworkCheck } from '../../rpc/operations/network-access.ts'

/** One end of a connection: a VM, or a laptop if `running` is absent. */
export type End = {
  readonly name: string
  readonly address: string
  readonly host: PeerId
  readonly running?: boolean
}

export type Findings = {
  readonly network: string
  readonly source: End
  readonly target: End
  readonly protocol: 'tcp' | 'udp' | 'icmp'
  readonly port: number | undefined
  readonly atSource: Outcome<Answer<'network.probe-source'>>
  readonly atTarget: Outcome<Answer<'network.probe-target'>>
  readonly nameOf: (host: PeerId) => string
}

type Hop = readonly [state: 'ok' | 'warning' | Drop, hop: string, text: string]
type Ends = Pick<NetworkCheck, 'from' | 'network' | 'to'>

const PATHS = {
  direct: 'direct',
  relayed: 'relayed',
  mesh: "over the mesh's own connection, because UDP does not pass",
}

export function diagnose(findings: Findings): NetworkCheck {
  const { atSource, atTarget, network, source, target } = findings
  const near = atSource.ok ? atSource.value : undefined
  const far = atTarget.ok ? atTarget.value : undefined
  const legs = [[near?.guest], [far?.port, far?.ping]].map(
    (echoes) => echoes.find((each) => each && each.state !== 'silent')?.rttMs ?? 0,
  )
  return {
    ...answerOf({ network, from: source.name, to: target.name }, hopsOf(findings)),
    path: near?.path ?? null,
    rttMs: near?.rttMs === undefined ? null : Math.round(10 * legs.reduce((a, b) => a + b, near.rttMs)) / 10,
    mtu: near?.mtu ?? null,
    rule: far?.rule?.number ?? null,
  }
}

export const notTried = (ends: Ends, ...hop: Hop): NetworkCheck => answerOf(ends, [hop])

function answerOf({ from, network, to }: Ends, all: Iterable<Hop>): NetworkCheck {
  const answer: NetworkCheck = {
    network,
    from,
    to,
    path: null,
    rttMs: null,
    mtu: null,
    rule: null,
    droppedBy: null,
    hops: [],
  }
  for (const [state, hop, text] of all) {
    const passes = state === 'ok' || state === 'warning'
    answer.hops.push({ hop, state: passes ? state : 'problem', text })
    if (!passes) return { ...answer, droppedBy: state }
  }
  return answer
}

function* hopsOf(findings: Findings): Generator<Hop, void, void> {
  const { atSource, atTarget, nameOf, network, source, target } = findings
  const here = nameOf(source.host)
  const there = nameOf(target.host)
  for (const { name, running } of [source, target])
    if (running === false) yield ['stopped', name, `does not run: godwit vm show ${name}`]
  if (!atSource.ok) return yield hostHop(here, atSource.failure)
  const { guest, mtu = 0, next, path, rttMs = 0, via } = atSource.value
  if (guest?.state === 'open') yield ['ok', source.name, `${source.address} on ${here}`]
  else yield ['warning', source.name, `${source.address} on ${here} answers no ping: it may lack its address`]
  // An unreachable host is reported before the tunnel. The tunnel to such a host is down too, but is not the cause.
  if (!atTarget.ok) return yield hostHop(there, atTarget.failure)
  if (path === undefined) return yield ['router', `host ${here}`, `has no route to ${target.address}`]
  const tunnel = `${here} to ${nameOf(next ?? target.host)}`
  if (path === 'down') return yield ['tunnel', 'tunnel', `${tunnel} is down: run godwit doctor on both`]
  if (path !== 'local') {
    const text = `${tunnel}, ${PATHS[path]}${via === undefined ? '' : ` through ${nameOf(via)}`}, ${rttMs.toFixed(1)} ms`
    yield mtu < NETWORK_MTU
      ? ['tunnel', 'tunnel', `${text}, loses packets above ${mtu} bytes; guests send ${NETWORK_MTU}`]
      : ['ok', 'tunnel', text]
  }
  const { action, hasRouteBack, rule } = atTarget.value
  if (rule !== undefined) yield [action === 'allow' ? 'ok' : 'rule', `rule ${rule.number}`, printRule(rule)]
  else
    yield [
      action === 'allow' ? 'ok' : 'default',
      'rules',
      `none matches, and the default of ${network} is ${action}`,
    ]
  yield guestHop(findings, atTarget.value)
  if (!hasRouteBack) yield ['router', `host ${there}`, `has no route back to ${source.address}`]
}

const hostHop = (host: string, failure: Failure): Hop =>
  failure.code === 'PEER_UNREACHABLE' || failure.code === 'TIMEOUT'
    ? ['host', `host ${host}`, `is unreachable: godwit peer show ${host}`]
    : ['router', `host ${host}`, describeFailure(failure)]

function guestHop({ nameOf, port, protocol, target }: Findings, found: Answer<'network.probe-target'>): Hop {
  const hop = (state: Hop[0], text: string): Hop => [
    state,
    target.name,
    `${target.address} on ${nameOf(target.host)} ${text}`,
  ]
  const state = found.port?.state
  const named = `port ${port}/${protocol}`
  if (state === 'open') return hop('ok', `has ${named} open`)
  if (state === 'closed') return hop('closed', `has ${named} closed`)
  if (found.ping?.state !== 'open')
    return hop('silent', 'does not answer: it is paused, lacks its address, or has a firewall')
  if (protocol === 'icmp') return hop('ok', 'answers a ping')
  return protocol === 'udp'
    ? hop('warning', `does not refuse ${named}: it is open, or the guest's firewall drops it`)
    : hop('silent', `answers a ping, but not at ${named}: look at the guest's firewall`)
}
