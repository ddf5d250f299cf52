/** Commands for the firewall rules of a NIC on a bridge or the LAN. A running guest gets a change at once. */
import type { Answer } from '../../../rpc/operations.ts'
import { printRule } from '../../../drivers/network/rule-text.ts'
import { GUEST, isOnLink, readNicRule, rulesOf, type WrittenRule } from '../../../vm/nic-rules.ts'
import { type Command, OWN } from '../../command.ts'
import { usage } from '../../failures.ts'
import { DRY_RUN } from '../../input/confirmation.ts'
import type { Session } from '../../session.ts'
import { boundTo, retryOnConflict } from '../../spec-change.ts'
import { VM } from '../arguments.ts'
import { ACTION, actionOf, TRAFFIC_FLAGS, trafficIn } from '../network-access.ts'
import { plugged } from './vm-machine.ts'
import { showOrWatch } from '../../output/watch.ts'

type Shown = Answer<'vm.show'>
type Card = Shown['spec']['nics'][number]

const NIC = {
  flags: '--nic <number>',
  summary: 'its NIC, counted from 0; default: its only one on a bridge or the LAN',
}

export const VM_RULE_COMMANDS: readonly Command[] = [
  {
    name: 'vm rule add',
    summary: 'Allow or deny connections of a NIC on a bridge or the LAN',
    about:
      'The first rule that matches a new connection decides. Answers need no rule, and open connections stay. ' +
      'A rule is for connections to the guest, unless it has --to.',
    arguments: [VM, ACTION],
    options: [
      {
        flags: '--from <address>',
        summary: 'an address or a subnet from which connections come',
        otherwise: 'any',
      },
      { flags: '--to <address>', summary: 'any, an address or a subnet to which the guest connects' },
      ...TRAFFIC_FLAGS,
      NIC,
      DRY_RUN,
    ],
    examples: [
      ['vm rule add web allow --from 192.168.1.0/24 --port 22', 'SSH from the LAN'],
      ['vm rule add web deny --to 192.168.1.0/24', 'it opens no connection to the LAN'],
    ],
    ending: OWN,
    timeout: '2m',
    run: (session) =>
      change(session, ({ rules = [] }) => {
        const rule = {
          action: actionOf(session),
          from: session.text('from'),
          to: session.text('to'),
          ...trafficIn(session),
        } as WrittenRule
        const read = readNicRule(rule)
        if ('why' in read) return usage(read.why)
        const isKnown = rulesOf({ rules }).some((each) => printRule(each) === printRule(read))
        return {
          rules: isKnown
            ? rules
            : rules.toSpliced((session.count('at') ?? Infinity) - 1, 0, rule as (typeof rules)[number]),
        }
      }),
  },
  {
    name: 'vm rule list',
    aliases: ['ls'],
    summary: 'List the rules of the NICs of a VM',
    arguments: [VM],
    examples: [['vm rule list web', 'in the order in which they are tried']],
    lists: true,
    timeout: '20s',
    run: (session) =>
      showOrWatch(session, 'nic-rule', async () => {
        const answered = await session.ask('vm.show', { name: session.word('vm') })
        const value = answered.value.spec.nics.flatMap((card, nic) => {
          const last = { action: card.default ?? 'allow', from: 'any', to: GUEST }
          const rules = rulesOf(card).map((rule, at) => ({ nic, number: at + 1, ...rule }))
          return isOnLink(card) ? [...rules, { nic, number: null, ...last }] : []
        })
        return { ...answered, value }
      }),
  },
  {
    name: 'vm rule remove',
    aliases: ['rm'],
    summary: 'Remove a rule of a NIC',
    arguments: [VM, { name: 'number', summary: 'as in `vm rule list`' }],
    options: [NIC, DRY_RUN],
    examples: [['vm rule remove web 2', 'the later ones move up']],
    ending: OWN,
    timeout: '2m',
    run: (session) =>
      change(session, ({ rules = [] }) => {
        const number = session.word('number')
        if (!/^[1-9]\d*$/.test(number) || Number(number) > rules.length)
          usage(`${number} is not the number of a rule`, `godwit vm rule list ${session.word('vm')}`)
        return { rules: rules.toSpliced(Number(number) - 1, 1) }
      }),
  },
  {
    name: 'vm rule default',
    summary: 'Allow or deny the connections to a guest that no rule matches',
    about: 'The connections that the guest opens stay allowed unless a rule has --to.',
    arguments: [VM, ACTION],
    options: [NIC, DRY_RUN],
    examples: [['vm rule default web deny', 'only what a rule allows reaches it']],
    ending: OWN,
    timeout: '2m',
    run: (session) => change(session, () => ({ default: actionOf(session) as Card['default'] })),
  },
]

function cardOf(session: Session, { spec: { nics }, vm }: Shown): Card {
  const typed = session.text('nic')
  const [card, other] = nics.filter((each, at) => isOnLink(each) && (typed ?? String(at)) === String(at))
  if (other !== undefined)
    usage(`${vm.name} has several NICs on bridges: choose one with --nic`, `godwit vm show ${vm.name}`)
  return (
    card ??
    usage(
      `${vm.name} has no such NIC on a bridge or the LAN; a network has \`godwit network rule\``,
      `godwit vm show ${vm.name}`,
    )
  )
}

function change(session: Session, changed: (card: Card) => Partial<Card>): Promise<number> {
  return retryOnConflict(session, async () => {
    const shown = await session.get('vm.show', { name: session.word('vm') })
    const card = cardOf(session, shown)
    const changes = {
      nics: shown.spec.nics.map((each) => (each === card ? { ...each, ...changed(each) } : each)),
    }
    const dryRun = session.has('dryRun')
    const order = { name: shown.vm.id, changes, dryRun, ifPluggable: true, ...(await boundTo(shown.spec)) }
    const set = await session.ask('vm.set', order)
    const answered = dryRun ? set : await plugged(session, set, changes)
    if (!session.isText) await session.show('vm-changed', answered)
    else if (!dryRun) session.conclude(`the rules of ${shown.vm.name} are in force`)
    return 0
  })
}
