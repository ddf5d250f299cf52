/** Flags of `vm create` and `vm set` that become parts of a spec. */
import { gunzipSync } from 'node:zlib'
import { SPEC_BYTES_MAX } from '../../../../protocols/limits.ts'
import { SPEC_OPTIONS, type SpecOption, wordsOf } from '../../../vm/spec/spec-options.ts'
import { userDataFor } from '../../../vm/user-data/user-data-format.ts'
import type { OptionRow } from '../../command.ts'
import { usage } from '../../failures.ts'
import type { Session } from '../../session.ts'
import { readFileOrStdin, textOf } from '../../input/text-input.ts'
import { type Nic, nicOf } from './nic-flag.ts'
import { flagOf } from '../../../base/config/config-keys.ts'

/** The flag value for no limit, no NICs or no forwards, as in `--nic none`. */
export const NONE = 'none'

/** Hardware flags that `vm create` and `vm set` share. */
export const MACHINE_FLAGS = {
  memory: {
    flags: '--memory <size>',
    summary: 'memory of the guest: 512MiB, 2GiB; for a container a limit, or none',
  },
  reserveMemory: {
    flags: '--reserve-memory <size>',
    summary: 'memory that is kept free for a container; 64MiB for a new one',
  },
  reserveCpus: {
    flags: '--reserve-cpus <count>',
    summary: 'CPUs that are kept free for a container; 0 for a new one',
  },
  cpus: {
    flags: '--cpus <count>',
    summary: 'number of virtual CPUs; for a container a limit, such as 0.5, or none',
  },
  cpuModel: {
    flags: '--cpu-model <model>',
    summary: 'x86-64-v2-aes, x86-64-v3, x86-64-v4, host, or another CPU model of QEMU',
  },
  nic: {
    flags: '--nic <nic>',
    summary:
      'network interface (NIC): user, optionally with ,forward=8022:22; the name of a network, optionally with ,rate=10Mbit ,address=10.77.0.5; bridge=NAME, optionally with ,vlan=10 ,trunks=20-29; or lan. The last two take ,address=192.0.2.10/24 ,gateway=192.0.2.1 ,dns=ADDRESS ,mac=ADDRESS; address and gateway once each for IPv4 and IPv6; each kind takes ,model=e1000e',
    repeat: true,
  },
  forward: {
    flags: '-p, --forward <ports>',
    summary: 'port of the host that leads to the guest: 8022:22, 127.0.0.1:8080:80, 5353:53/udp',
    repeat: true,
  },
  machine: { flags: '--machine <layout>', summary: 'layout of its virtual devices: latest, or a number' },
} as const satisfies Record<string, OptionRow>

export const NAME_FLAGS: readonly OptionRow[] = [
  {
    flags: '--device <name>',
    summary: "its devices, as `device list` names them; '' for none",
    repeat: true,
  },
  { flags: '--tag <name>', summary: "its tags, for the rules of networks; '' for none", repeat: true },
  {
    flags: '--service <name>',
    summary: "the services that it carries, as NAME.internal; '' for none",
    repeat: true,
  },
]

/** Returns the spec keys that NAME_FLAGS set. An empty list becomes the value of the parameter `none`. */
export function namesOf(session: Session, none: null | undefined): Record<string, unknown> {
  const [devices, tags, services] = ['device', 'tag', 'service'].map((flag) => {
    const written = session.list(flag)
    const names = new Set(written.flatMap((each) => each.split(/[,\s]+/)).filter(Boolean))
    return written.length === 0 ? undefined : names.size === 0 ? none : [...names]
  })
  return { devices, tags, services }
}

const OPTIONS = Object.entries<SpecOption>(SPEC_OPTIONS)

/** One flag for each row of spec-options.ts. Switches and removable options also get a `--no-` flag. */
export const OPTION_FLAGS = OPTIONS.flatMap(([key, option]): OptionRow[] => {
  const flag = flagOf(key)
  const { summary } = option
  if ('isSwitch' in option)
    return [
      { flags: `--${flag}`, summary },
      { flags: `--no-${flag}`, summary: `turn --${flag} off` },
    ]
  return [
    {
      flags: `--${flag} <${option.word}>`,
      summary,
      ...('choices' in option && { choices: wordsOf(option) }),
    },
    ...(option.removal === undefined ? [] : [{ flags: `--no-${flag}`, summary: option.removal }]),
  ]
})

/** Returns the spec keys that OPTION_FLAGS set, with null for a key to remove. The peer validates the values. */
export function optionsOf({ values }: Session): Record<string, unknown> {
  const given: Record<string, unknown> = {}
  for (const [key, option] of OPTIONS) {
    const value = values[key.replaceAll('iB', 'ib')]
    if (value === undefined) continue
    const isNumber = 'max' in option && typeof value === 'string'
    if (isNumber && !/^-?\d+$/.test(value)) usage(`--${flagOf(key)} ${value}: write a number`)
    if (value === false && option.removal !== undefined) given[key] = null
    else given[key] = isNumber ? Number(value) : value
  }
  return given
}

export async function machineOf(session: Session): Promise<number | undefined> {
  const text = session.text('machine')
  if (text === undefined) return undefined
  if (text !== 'latest')
    return /^[1-5]$/.test(text)
      ? Number(text)
      : usage(`--machine ${text}: write latest, or a number from 1 to 5`)
  return (await session.get('host.abilities')).latest
}

export function cpusOf(session: Session, flag = 'cpus'): number | string | undefined {
  const cpus = session.text(flag)
  if (cpus === undefined || (cpus === NONE && flag === 'cpus')) return cpus
  return /^(\d{1,9}|\d{0,9}\.\d{1,3})$/.test(cpus)
    ? Number(cpus)
    : usage(`--${flagOf(flag)} ${cpus}: write a number`)
}

/** Returns the spec key `reserve`, or a merge patch for it. */
export async function reserveOf(session: Session): Promise<object | undefined> {
  const size = session.text('reserveMemory')
  const cpus = cpusOf(session, 'reserveCpus')
  if ((size ?? cpus) === undefined) return undefined
  const { parseSize } = await import('../../../vm/spec/spec-size.ts')
  return {
    cpus,
    memoryMiB: size && (parseSize(size) ?? usage(`--reserve-memory ${size}: write a size, such as 256MiB`)),
  }
}

/**
 * Validates the size flags. The peer's error would name the spec key instead of the flag, and would come only after an
 * image is downloaded.
 */
export async function checkSizes(session: Session): Promise<void> {
  const { parseSize } = await import('../../../vm/spec/spec-size.ts')
  for (const flag of ['memory', 'disk', 'diskSize'])
    for (const size of [session.text(flag) ?? session.list(flag)].flat())
      if (parseSize(size) === undefined && !(flag === 'memory' && size === NONE))
        usage(`--${flagOf(flag)} ${size}: write a size, such as 512MiB or 2GiB`)
}

/** Refuses `--nic lan` where it could mean a network too, because a guest must not be put on the LAN by mistake. */
export async function checkLanName(session: Session): Promise<void> {
  if (!session.list('nic').some((text) => /^lan(,|$)/.test(text))) return
  if ((await session.get('network.list').catch(() => [])).some(({ name }) => name === 'lan'))
    usage(
      "this mesh has a network named lan: write --nic network=lan for it, or --nic host=lan for the host's LAN",
    )
}

/** Parses the --nic flags, or returns undefined if there are none. */
export function nicsOf(session: Session): Nic[] | undefined {
  const written = session.list('nic')
  const nics = written.map(nicOf)
  if (nics.some(({ forwards }) => forwards !== undefined) && session.list('forward').length > 0)
    usage('--forward would replace the forward= of a --nic: write all ports in one of the two ways')
  return nics.length === 0 ? undefined : nics
}

/**
 * Returns the value of each --label by its key. If `removes` is set, `key-` is accepted and yields null, which removes
 * the label.
 */
export const labelsOf = (session: Session, removes = false): Record<string, string | null> =>
  labelsIn(session.list('label'), '--label', removes)

export function labelsIn(
  texts: readonly string[],
  what: string,
  removes: boolean,
): Record<string, string | null> {
  const labels = new Map<string, string | null>()
  for (const text of texts) {
    const [, key, value = null] =
      /^([^=]+)=(.*)$/s.exec(text) ?? (removes ? /^([^=]+)-$/.exec(text) : null) ?? []
    if (key === undefined)
      return usage(`${what} ${text}: write key=value${removes ? ', or key- to remove it' : ''}`)
    if (labels.has(key) && labels.get(key) !== value)
      usage(`${what} ${key} is given twice: a label has one value`)
    labels.set(key, value)
  }
  return Object.fromEntries(labels)
}

/**
 * Sets `forwards` on the first NIC that already forwards ports, or else on the first NIC of kind `user`. Adds such a
 * NIC if there is none.
 */
export function withForwards(nics: readonly Nic[], forwards: readonly string[]): Nic[] {
  if (forwards.length === 0) return [...nics]
  const used = nics.findIndex((nic) => (nic.forwards ?? []).length > 0)
  const at = used < 0 ? nics.findIndex(({ kind }) => kind === 'user') : used
  if (at < 0) return [...nics, { kind: 'user', forwards }]
  return nics.map((nic, index) => (index === at ? { ...nic, forwards } : nic))
}

/**
 * Reads the file of --user-data or --raw-user-data, or returns undefined if neither is given. A gzip file is unpacked
 * here, because a spec holds text.
 */
export async function userDataOf(session: Session): Promise<string | undefined> {
  const checked = session.text('userData')
  const raw = session.text('rawUserData')
  if (checked !== undefined && raw !== undefined) usage('give --user-data or --raw-user-data, not both')
  const file = checked ?? raw
  if (file === undefined) return undefined
  const text = textOf(unpacked(Buffer.from(await readFileOrStdin(session.io, file)), file), file)
  if (raw !== undefined) return text
  const read = userDataFor(text)
  if ('why' in read) return usage(`${file}: ${read.why}`)
  if (read.reader === 'Ignition')
    session.note(`${file}: Ignition reads it in an image for Proxmox VE; an image for QEMU ignores it`)
  const { cloudConfigFault } = await import('../../../vm/user-data/cloud-config.ts')
  const fault = cloudConfigFault(read.text)
  return fault === undefined ? read.text : usage(`${file}: ${fault}`)
}

function unpacked(bytes: Uint8Array, file: string): Uint8Array {
  if (bytes[0] !== 0x1f || bytes[1] !== 0x8b) return bytes
  try {
    return gunzipSync(bytes, { maxOutputLength: SPEC_BYTES_MAX })
  } catch {
    return usage(`${file}: damaged gzip, or more than ${SPEC_BYTES_MAX} bytes once unpacked`)
  }
}
