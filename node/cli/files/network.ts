/** Reads and plans the YAML document of a network and its firewall rules, for `diff` and `apply`. */
import { z } from 'zod'
import { overlaps } from '../../../protocols/ipv4.ts'
import { NETWORK_RULES_MAX } from '../../../protocols/limits.ts'
import type { NetworkRule } from '../../../protocols/networks.ts'
import { printRule, whyNoRule } from '../../drivers/network/rule-text.ts'
import { whyNoSubnet } from '../../drivers/network/subnets.ts'
import type { NetworkChange } from '../../rpc/operations/network-access.ts'
import { ruleAction } from '../../rpc/operations/networks.ts'
import { inProject } from '../../state/access/projects.ts'
import { plainName } from '../../vm/spec/spec-devices.ts'
import { readTraffic } from '../../vm/traffic.ts'
import { reportChange } from '../network-changes.ts'
import type { Session } from '../session.ts'
import { checked, mistake, type Source } from './documents.ts'
import type { Difference } from './entry.ts'
import { differences, exists, type Kind, needs, type Plan, rehearse, unfinished, type World } from './kind.ts'

const writtenRule = z.strictObject({
  action: ruleAction.describe('for a connection that it matches'),
  from: plainName.default('any').describe('a tag of VMs, `lan` or `laptops`'),
  to: plainName.default('any').describe('a tag of VMs, `laptops` or `internet`'),
  port: z.string().optional().describe('`5432`, `8000-8099` or `53/udp`'),
  protocol: z.enum(['tcp', 'udp', 'icmp']).optional().describe('when absent, tcp with a port, else all'),
  icmpType: z.string().optional().describe('a number, or a name such as `echo-request`'),
})

const schema = z.strictObject({
  network: plainName.describe('its name'),
  project: plainName.default('default').describe('its project, which cannot be changed'),
  subnet: z.string().max(64).describe('a private IPv4 subnet that no LAN uses; it cannot be changed'),
  default: ruleAction
    .optional()
    .describe('for a connection that no rule matches; when absent it stays, and a new network allows'),
  rules: z
    .array(writtenRule)
    .max(NETWORK_RULES_MAX)
    .optional()
    .describe('all of its rules, in order; when absent they stay'),
})
type Written = Omit<z.output<typeof schema>, 'rules'> & { readonly rules: NetworkRule[] | undefined }

export const NETWORK: Kind = {
  schema,
  read(source) {
    const written = checked(source, schema)
    const why = whyNoSubnet(written.subnet)
    if (why !== undefined) mistake(source, ['subnet'], why)
    const rules = written.rules?.map((rule, at) =>
      ruleOf(rule, (text) => mistake(source, ['rules', at], text)),
    )
    const twice = (rules ?? []).map(printRule).findIndex((text, at, all) => all.indexOf(text) < at)
    if (twice >= 0) mistake(source, ['rules', twice], 'an earlier rule is the same')
    return { name: written.network, plan: (world) => plan(world, source, { ...written, rules }) }
  },
}

function ruleOf(
  { action, from, to, ...traffic }: z.output<typeof writtenRule>,
  refuse: (why: string) => never,
): NetworkRule {
  let rule: NetworkRule
  try {
    rule = { action, from, to, ...readTraffic(traffic) }
  } catch (error) {
    return refuse((error as Error).message.replaceAll('--', ''))
  }
  const why = whyNoRule(rule)
  return why === undefined ? rule : refuse(why)
}

async function plan(world: World, source: Source, written: Written): Promise<Plan> {
  const { session, subnets } = world
  const { network: name, project, rules, subnet } = written
  for (const [other, taken] of subnets)
    if (overlaps(taken, subnet)) mistake(source, ['subnet'], `overlaps that of network ${other}`)
  subnets.set(name, subnet)
  await needs(world, source, ['project'], 'project', project)
  const shown = (await world.list('network.list')).find((each) => each.name === name)
  const live = shown && { subnet: shown.subnet, project: shown.project ?? 'default', default: shown.default }
  for (const key of ['subnet', 'project'] as const)
    if (live !== undefined && live[key] !== written[key])
      mistake(source, [key], `is ${live[key]}, and cannot be changed: make another network`)
  const action = written.default ?? live?.default ?? 'allow'
  const before = live && rules ? await rulesOf(session, name) : []
  const changes = [
    ...differences(live ?? {}, { subnet, project, default: action }),
    ...changedRules(before, rules?.map(printRule) ?? []),
  ]
  const found = { read: [live, before], isNew: live === undefined, differences: changes }
  if (changes.length === 0) return { ...found, apply: undefined }
  const order = { name, subnet, default: action }
  if (live !== undefined)
    await rehearse(world, session.get('network.rule.default', { name, action, dryRun: true }))
  else
    await rehearse(
      world,
      session.get('network.create', {
        ...order,
        ...((await exists(world, 'project', project)) && inProject(project)),
        dryRun: true,
      }),
    )
  return {
    ...found,
    async apply() {
      if (live === undefined) await session.get('network.create', { ...order, ...inProject(project) })
      let last = rules && (await setRules(session, name, rules))
      if (action !== (live?.default ?? action))
        last = await session.get('network.rule.default', { name, action })
      // The change's notes are dropped. They warn of tags that no VM has, but the VMs are applied after the networks.
      if (last !== undefined && reportChange(session, { ...last, notes: [] }) !== 0)
        unfinished('not every host has applied its rules')
    },
  }
}

const rulesOf = async (session: Session, name: string): Promise<string[]> =>
  (await session.get('network.rule.list', { name })).map((rule) => printRule(rule as NetworkRule))

const changedRules = (live: readonly string[], file: readonly string[]): Difference[] =>
  (live.length > file.length ? live : file).flatMap((_, at) =>
    differences(live[at], file[at], `rules[${at}]`),
  )

/**
 * Replaces a network's rules one step at a time. The new rules are inserted before the old rules are removed, so a
 * connection always matches either a new rule or its old rule.
 */
async function setRules(
  session: Session,
  name: string,
  rules: readonly NetworkRule[],
): Promise<NetworkChange | undefined> {
  const wanted = rules.map(printRule)
  let last: NetworkChange | undefined
  for (let step = 0; step <= 2 * NETWORK_RULES_MAX; step++) {
    const live = await rulesOf(session, name)
    const at = wanted.findIndex((text, index) => text !== live[index])
    const surplus = live.findLastIndex((text) => !wanted.includes(text))
    if (at < 0 && surplus < 0) return last
    last =
      surplus >= 0 && (at < 0 || live.length >= NETWORK_RULES_MAX)
        ? await session.get('network.rule.remove', { name, number: surplus + 1 })
        : await session.get('network.rule.add', { name, ...rules[at], at: at + 1 })
  }
  return unfinished('another command keeps changing its rules')
}
