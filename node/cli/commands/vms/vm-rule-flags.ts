/** Flags of `vm create` and `vm set` that become `placement` of a spec. The peer checks their values. */
import type { OptionRow } from '../../command.ts'
import { usage } from '../../failures.ts'
import type { Session } from '../../session.ts'

const LISTS = {
  require: {
    word: 'clause',
    summary: "what its host must meet: 'disk = ssd', 'site in [hq, dc]', 'rtt(hq) < 30ms', kvm",
    read: (text: string) => text,
  },
  prefer: {
    word: 'clause',
    summary:
      "what a better host meets, optionally with points: 'host = quay,weight=80'; negative ones avoid it",
    read: (text: string) => {
      const [, clause = text, weight] = /^(.*?) *, *weight *= *([+-]?\d+)$/.exec(text) ?? []
      return { if: clause, ...(weight && { weight: Number(weight) }) }
    },
  },
  apart: {
    word: 'group',
    summary:
      'keep it away from the VMs of this group, optionally with ,by=site or a label ,max=2 ,weight=50 ,except-failover',
    read: (text: string) => tieOf('apart', text, /^(by=.+|(max|weight)=\d+|except-failover)$/),
  },
  together: {
    word: 'group',
    summary: 'keep it with the VMs of this group, optionally with ,by=site or a label ,weight=50',
    read: (text: string) => tieOf('together', text, /^(by=.+|weight=\d+)$/),
  },
}

export const RULE_FLAGS: readonly OptionRow[] = [
  ...Object.entries(LISTS).map(([key, { summary, word }]) => ({
    flags: `--${key} <${word}>`,
    summary: `${summary}; replaces all, and \`none\` removes them`,
    repeat: true,
  })),
  { flags: '--other-sites', summary: 'let automatic moves take it to another site' },
  { flags: '--no-other-sites', summary: 'turn --other-sites off' },
]

/**
 * Returns the placement flags as a merge patch, in which null removes a key. For a new VM (`isNew`) the nulls are left
 * out. Returns undefined if no placement flag is given.
 */
export function placementOf(session: Session, isNew = false): object | undefined {
  const lists = Object.entries(LISTS).flatMap(([key, { read }]): [string, unknown][] => {
    const texts = session.list(key)
    if (!texts.includes('none')) return texts.length === 0 ? [] : [[key, texts.map((text) => read(text))]]
    return texts.length === 1
      ? [[key, null]]
      : usage(`--${key} none removes all, and takes no other --${key}`)
  })
  if (session.values['otherSites'] !== undefined)
    lists.push(['otherSites', session.has('otherSites') || null])
  const given = lists.filter(([, value]) => !isNew || value !== null)
  return given.length === 0 ? undefined : Object.fromEntries(given)
}

function tieOf(flag: string, text: string, allowed: RegExp): object {
  const [group, ...options] = text.replace(/^group=/, '').split(/ *, */)
  const terms = new Map<string, unknown>()
  for (const option of options) {
    const [, key = 'exceptFailover', value] = /^(\w+)=(.*)$/.exec(option) ?? []
    if (!allowed.test(option) || terms.has(key))
      usage(`--${flag} ${text}: cannot read ${option}; write it like db,by=rack,weight=50`)
    terms.set(key, value === undefined ? true : key === 'by' ? value : Number(value))
  }
  return { group, ...Object.fromEntries(terms) }
}
