/**
 * Derives structured cause codes from the reasons that peers up to release 0.2.0 send only as sentences. Such a peer
 * also drops the causes from the reports that it passes on.
 * Invariant: the tables are frozen. They describe released sentences, so a new or reworded sentence gets no
 * row.
 */
import { type Cause, type CauseCode, readCause } from '../../../protocols/causes.ts'
import type { Failure } from '../../../protocols/errors.ts'

/**
 * The first row whose pattern matches an older peer's sentence gives the cause's code. The pattern's named groups are
 * the cause's parameters, and so is the row's third column.
 */
const SENTENCES: readonly (readonly [pattern: RegExp, code: CauseCode, parameters?: object])[] = [
  [/^it is barred from starting/, 'barred'],
  [/^this host has passed it on/, 'passed-on'],
  [/^no host has it: a recovery/, 'deletion-lost'],
  [/^it waits for (?<vm>[\w-]+) to run/, 'awaits-vm'],
  [/not confirmed|may hold the VM|may have taken it over/, 'maybe-elsewhere'],
  [/was to go on is not on this host$/, 'copy-lost'],
  [/a restart of the peer/, 'step-hangs'],
  [/are sealed for/, 'sealed'],
  [/(no reachable peer has|does not have)[^;]* image (?<image>[\da-f]{8,})/, 'no-image'],
  [/^paused by an (?<by>operator)$/, 'paused'],
  [/^disk full$/, 'paused', { by: 'disk-full' }],
  [/^frozen: its lease has ended$/, 'paused', { by: 'fenced' }],
  [/^it has suspended itself$/, 'paused', { by: 'asleep' }],
  [/^disk error$/, 'paused', { by: 'disk-error' }],
  [/^its (operating system )?(?<by>crashed|watchdog)( has fired)?$/, 'paused'],
  [/`godwit fleet adopt/, 'outside-fleet'],
  [/has not passed its checks with revision/, 'unproven'],
  [/^is hidden under a disk/, 'pool-covered'],
  [/is pinned/, 'pinned'],
  [/catching up$/, 'catching-up'],
  [/restart or move it/, 'needs-restart'],
  [/no witness/, 'no-witness'],
  [/(^(?<host>\S+))? cannot vote now/, 'silent-voter'],
  [/voters that it needs/, 'few-voters'],
  [/would be on|peer or site/, 'no-holder'],
  [/site (?<site>\S+) is limited, and this concerns site (?<at>[\w-]+)/, 'site-limited'],
  [/has no room to run it/, 'no-room'],
  [
    /(^| )(?<host>\S+) (has a full disk|has no room|does not keep up|cannot start it yet: .* is full)/,
    'disk-full',
  ],
  [/are free for images/, 'store-full'],
  [/disk (of .* )?is full|No space left|quota exceeded/, 'disk-full'],
  [/lacks its folder of disks/, 'no-folder'],
  [/^(?<host>\S+) is drained|is draining/, 'drained'],
  [/(^| )(?<host>\S+) is (going to sleep|asleep)/, 'resting'],
  [/is (armed after|stopping|being moved|fetching|unreachable|lost|unknown|no peer)/, 'temporary'],
  [/does not (answer|renew)|cannot start it yet|cannot write/, 'temporary'],
  [/^no host can hold|has no other host/, 'no-standby'],
  [/port (?<port>\S+) (of its host is in use|is in use by (?<vm>[\w-]+))/, 'port-in-use'],
  [/has no bridge (?<bridge>[^\s,]+)(, only (?<other>[^\s,;]+))?/, 'no-bridge'],
  [/^has no label (?<label>[^\s=]+)=(?<value>\S+)/, 'no-label'],
  [/"(?<label>[\w./-]+) ?= ?(?<value>[^\s"]+)": it has no label/, 'no-label'],
  [/has label (?<label>[^\s=]+)=/, 'other-label'],
  [/the place is taken by/, 'not-apart'],
  [/it is away from/, 'not-together'],
  [/does not meet "/, 'not-met'],
  [/(no|given?|cannot have) device/, 'no-device'],
  [/bridge|(^|host |, )has no |cannot use runtime|cannot start it: /, 'host-lacks'],
]

/** The errors that have a cause. The columns are the error's code, a pattern for its message, and the cause's code. */
export const ERRORS: readonly (readonly [Failure['code'], RegExp, CauseCode])[] = [
  ['USAGE', /has changed since it was read/, 'spec-outdated'],
  ['USAGE', /is pinned to its host$/, 'pinned'],
  ['USAGE', /^disk \d/, 'bad-disk'],
  ['BUSY', /another vm set/, 'spec-busy'],
  ['MOVE_REFUSED', /no peer of that site is connected$/, 'site-unreachable'],
  ['TIMEOUT', /^copying the images of revision/, 'copy-timeout'],
]

/** Only this many characters of a sentence are searched, which bounds the work for a text from another peer. */
const SEARCHED_MAX = 500

/** Returns the cause of a released sentence, or `undefined` if the sentence needs no advice of its own. */
export function causeOfSentence(why: unknown): Cause | undefined {
  if (typeof why !== 'string' || why === '') return undefined
  for (const [pattern, code, parameters] of SENTENCES) {
    const found = pattern.exec(why.slice(0, SEARCHED_MAX))
    if (found !== null) return readCause({ code, ...found.groups, ...parameters })
  }
  return undefined
}

export function causeOfError(code: unknown, message: unknown): Cause | undefined {
  if (typeof message !== 'string') return undefined
  const [, , cause] = ERRORS.find(([each, pattern]) => each === code && pattern.test(message)) ?? []
  return cause && readCause({ code: cause })
}

/** Returns the cause of each host from a refusal such as "no host can run web: a: is draining; b: is lost". */
export function causesOfHosts(why: unknown): Cause[] {
  const hosts = typeof why === 'string' ? [...why.matchAll(/[:;] ([\w-]+): ([^;]*)/g)] : []
  return hosts.map(([, host, words]) => readCause({ code: 'other', ...causeOfSentence(words), host }))
}

/** Returns the key of a balancer's notice (`problemOf`), for a site whose log stores only the notice's sentence. */
export function problemOfNotice(notice: string): string {
  const [, host, resource] =
    /^the VMs of (\S+) (?:need|have needed up to) \d+ % of its (\w+)/.exec(notice) ?? []
  return resource === undefined ? notice : `load ${host} ${resource.toLowerCase()}`
}
