/**
 * Handles `network rule`, which edits a network's firewall rules. node/drivers/network/verdict.ts defines what the
 * rules mean.
 */
import { RESERVED_TAGS } from '../../../protocols/networks.ts'
import { refuse } from '../../../protocols/outcome.ts'
import { printRule, whyNoRule } from '../../drivers/network/rule-text.ts'
import type { RuleView } from '../../rpc/operations/network-access.ts'
import type { MeshNetwork } from '../../state/networks.ts'
import { commit, currentNetwork, rehearse } from './changes.ts'
import { findNetwork } from './networks.ts'
import type { Handlers } from './context.ts'

export const NETWORK_RULES = {
  'network.rule.list': (context, { params }) => showRules(findNetwork(context, params.name)),

  *'network.rule.add'(context, { params: { at, dryRun, name, ...rule } }) {
    const network = yield* currentNetwork(context, name)
    const why = whyNoRule(rule)
    if (why !== undefined) refuse({ code: 'USAGE', why })
    const command = { kind: 'rule-add', network: network.id, rule, ...(at !== undefined && { at }) } as const
    const number = rehearse(context, network, command).rules.map(printRule).indexOf(printRule(rule)) + 1
    const known = [...RESERVED_TAGS, ...context.routing.cardsOf(network.id).flatMap(({ tags }) => tags)]
    const notes = [...new Set([rule.from, rule.to])]
      .filter((tag) => !known.includes(tag))
      .map((tag) => `no VM of ${network.name} has the tag ${tag}: godwit vm set VM --tag ${tag}`)
    const text = `add rule ${number}: ${printRule(rule)}`
    return yield* commit(context, { network, command, dryRun, notes, text })
  },

  *'network.rule.remove'(context, { params: { dryRun, ifRule, name, number } }) {
    const network = yield* currentNetwork(context, name)
    const check = `godwit network rule list ${network.name}`
    const rule =
      network.rules[number - 1] ?? refuse({ code: 'NOT_FOUND', what: 'rule', name: `${number}`, check })
    if (ifRule !== undefined && ifRule !== printRule(rule))
      refuse({
        code: 'USAGE',
        why: `rule ${number} is now "${printRule(rule)}", so nothing was removed`,
        next: check,
      })
    const command = { kind: 'rule-remove', network: network.id, rule } as const
    const text = `remove rule ${number}: ${printRule(rule)}`
    return yield* commit(context, { network, command, dryRun, text })
  },

  *'network.rule.default'(context, { params: { action, dryRun, name } }) {
    const network = yield* currentNetwork(context, name)
    const command = { kind: 'rule-default', network: network.id, action } as const
    return yield* commit(context, { network, command, dryRun, text: `${action} what no rule matches` })
  },
} satisfies Handlers

export const showRules = ({ rules }: MeshNetwork): RuleView[] =>
  rules.map((rule, at) => ({ number: at + 1, ...rule }))
