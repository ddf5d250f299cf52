/** Columns of the `network` commands. */
import type { NetworkView } from '../../rpc/operations/networks.ts'
import type { TunnelView } from '../../rpc/operations/tunnels.ts'
import { printRule, trafficOf } from '../../drivers/network/rule-text.ts'
import type {
  NetworkChange,
  NetworkCheck,
  NetworkDetail,
  RuleView,
} from '../../rpc/operations/network-access.ts'
import { list, project, rtt, shownAs, view, type Views } from './column.ts'
import { billed } from './traffic.ts'

const traffic = shownAs(billed)

const change = view<NetworkChange>('network', [
  'network',
  'change',
  { key: 'applied-by', value: (v) => list(v.applied) },
])

const matched = { key: 'traffic', value: trafficOf }

export const NETWORKS: Views = {
  tunnel: view<TunnelView>('peer', [
    'peer',
    'site',
    'use',
    'path',
    'via',
    { key: 'rtt', value: (v) => v.rttMs, text: (v) => (v.rttMs === null ? '-' : `${v.rttMs} ms`) },
    traffic('sent', (v) => v.sentBytes),
    traffic('received', (v) => v.receivedBytes),
    traffic('udp', (v) => v.udpBytes),
    { key: 'why', isSparse: true, value: (v) => v.why || null },
  ]),
  network: view<NetworkView>('name', [
    'name',
    'subnet',
    'gateway',
    'default',
    { key: 'free-here', value: (v) => v.freeHere },
    { key: 'free-blocks', value: (v) => v.freeBlocks },
    { key: 'block-size', wide: true, value: (v) => v.blockSize },
    { key: 'mtu', wide: true, value: (v) => v.mtu },
    { key: 'id', wide: true, value: (v) => v.id },
    project,
  ]),
  'network-detail': {
    ...view<NetworkDetail>('name', [
      'name',
      'id',
      'subnet',
      'gateway',
      'mtu',
      'default',
      { key: 'free-here', value: (v) => v.freeHere },
      { key: 'free-blocks', value: (v) => v.freeBlocks },
      project,
    ]),
    sections: (v: NetworkDetail) => ({
      vms: v.vms.map((vm) => [
        `${vm.site}/${vm.name}`,
        vm.address,
        vm.state,
        `on ${vm.host}`,
        labelled('tags', vm.tags),
      ]),
      services: v.services.map(({ healthy, name, others }) => [
        name,
        labelled('healthy', healthy),
        labelled('not healthy', others),
      ]),
      rules: v.rules.map((rule) => [`${rule.number}`, printRule(rule)]),
      'entry hosts': v.entries.map(({ address, host, reachable }) => [
        host,
        address,
        reachable ? '' : 'unreachable',
      ]),
      ports: v.ports.map((p) => [
        `${p.host}:${p.port}/${p.protocol}`,
        `to ${p.kind} ${p.target}:${p.targetPort}`,
        list(p.addresses) || 'no VM',
      ]),
      laptops: v.laptops.map(({ address, host, name, port }) => [
        name,
        address,
        `through ${host}:${port}/udp`,
      ]),
      blocks: v.blocks.map(({ site, subnets }) => [site, subnets.join(' ')]),
      'routes for LANs': [
        ...v.routes.map(({ command, host, site }) => [`${site}, through ${host}:`, command]),
        ...(v.opensRoute === null ? [] : [['to open one for this site:', v.opensRoute]]),
      ],
    }),
  },
  'network-rule': view<RuleView>('number', ['number', 'action', 'from', 'to', matched]),
  'nic-rule': view<RuleView & { nic: number }>('number', ['nic', 'number', 'action', 'from', 'to', matched]),
  'network-change': change,
  'network-laptop': change,
  'network-check': {
    ...view<NetworkCheck>('to', [
      'network',
      'from',
      'to',
      'path',
      rtt,
      'mtu',
      { key: 'result', value: (v) => (v.droppedBy === null ? 'passes' : `fails at ${v.hops.at(-1)?.hop}`) },
    ]),
    sections: (v: NetworkCheck) => ({ hops: v.hops.map(({ hop, state, text }) => [state, hop, text]) }),
  },
}

const labelled = (label: string, all: readonly string[]): string =>
  all.length > 0 ? `${label}: ${list(all)}` : ''
