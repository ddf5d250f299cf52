/**
 * Turns Secure Boot on and off in a guest's UEFI variables, and keeps its boot entries. The code is pure. Every
 * firmware build checks signatures if and only if it has a platform key (PK). The variable MARK records that Godwit has
 * turned Secure Boot on.
 *
 *   the spec   the variables   what happens
 *   on         no mark or PK   they get the mark, and the keys of the template that they lack
 *   off        the mark        they lose the mark and PK
 *
 * So keys that a guest has enrolled by itself, and its updates of the list of revoked programs, stay.
 */
import { CERTIFICATES_2023 } from './secure-boot-certificates.ts'

const MARK = 'GodwitSecureBoot'
const KEYS = ['PK', 'KEK', 'db', 'dbx']
/** The UEFI variables behind the Secure Boot switches in EDK2's setup menu. */
const SWITCHES = ['SecureBootEnable', 'CustomMode']

/** EDK2's store of authenticated variables follows the header of a firmware volume. */
const STORE = { at: 72, sizeAt: 88, first: 100, guid: '782cf3aa7b949a43a1802e144ec37792' }
const HEADER = { bytes: 60, magic: 0x55aa, state: 2, attributes: 4, nameBytes: 36, dataBytes: 40, vendor: 44 }
/**
 * The states in which a UEFI variable is valid. A variable that is being replaced counts until its successor is
 * complete.
 */
const STATE = { added: 0x3f, beingReplaced: 0x3e }
/**
 * The attributes of the UEFI variable that records that Godwit has turned Secure Boot on: non-volatile, and hidden from
 * the operating system.
 */
const MARK_ATTRIBUTES = 3
const ERASED = 0xff
/** The header size of an EFI_SIGNATURE_LIST, and the GUIDs of its type (X.509) and owner (Microsoft). */
const LIST = {
  headBytes: 28,
  x509: 'a159c0a5e494a74a87b5ab155c2bf072',
  microsoft: 'bd9afa775903324dbd6028f4e78f784b',
}

type Variable = { readonly name: string; readonly bytes: Buffer }

/**
 * Returns the variables with Secure Boot turned on, or `flash` itself if nothing changes. Returns undefined if `flash`
 * has another format than the template, or no space for the keys.
 */
export function withSecureBoot(flash: Buffer, template: Buffer): Buffer | undefined {
  const own = variablesOf(flash)
  if (own === undefined || flash.length !== template.length) return undefined
  const has = (name: string): boolean => own.some((each) => each.name === name)
  if (has(MARK) && has('PK')) return flash
  const added = (variablesOf(template) ?? []).filter(
    ({ name }) => SWITCHES.includes(name) || (KEYS.includes(name) && !has(name)),
  )
  const kept = own.filter(({ name }) => ![MARK, ...SWITCHES].includes(name))
  return holding(flash, [...kept, ...added.map(withNewCertificates), mark()])
}

export function withoutSecureBoot(flash: Buffer): Buffer {
  const own = variablesOf(flash) ?? []
  const kept = own.filter(({ name }) => name !== MARK && name !== 'PK')
  return (own.some(({ name }) => name === MARK) ? holding(flash, kept) : undefined) ?? flash
}

/**
 * Returns whether imported UEFI variables have Secure Boot enabled. A platform key is not proof enough, because the
 * firmware's menu can turn the checks off and keep the keys.
 */
export function checksSignatures(flash: Buffer): boolean {
  const named = (name: string): Buffer | undefined =>
    variablesOf(flash)?.findLast((each) => each.name === name)?.bytes
  const choice = named('SecureBootEnable')
  return named('PK') !== undefined && choice?.[HEADER.bytes + choice.readUInt32LE(HEADER.nameBytes)] !== 0
}

/**
 * Appends a signature list for each 2023 certificate that a template's variable lacks. A guest's existing keys are
 * never changed, because BitLocker measures them.
 */
function withNewCertificates({ bytes, name }: Variable): Variable {
  const end = HEADER.bytes + bytes.readUInt32LE(HEADER.nameBytes) + bytes.readUInt32LE(HEADER.dataBytes)
  const lists = lacking({ bytes, name }).map((der) => {
    const sizes = Uint32Array.of(LIST.headBytes + 16 + der.length, 0, 16 + der.length)
    return Buffer.concat([
      Buffer.from(LIST.x509, 'hex'),
      Buffer.from(sizes.buffer),
      Buffer.from(LIST.microsoft, 'hex'),
      der,
    ])
  })
  const added = Buffer.concat(lists)
  const longer = Buffer.concat([bytes.subarray(0, end), added], aligned(end + added.length))
  longer.writeUInt32LE(bytes.readUInt32LE(HEADER.dataBytes) + added.length, HEADER.dataBytes)
  return { name, bytes: longer }
}

const lacking = ({ bytes, name }: Variable): Buffer[] =>
  (CERTIFICATES_2023[name] ?? [])
    .map((text) => Buffer.from(text, 'base64'))
    .filter((der) => !bytes.includes(der))

export const lacksNewCertificates = (template: Buffer): boolean =>
  (variablesOf(template) ?? []).some((each) => lacking(each).length > 0)

const endOf = (flash: Buffer): number => Math.min(flash.length, STORE.at + flash.readUInt32LE(STORE.sizeAt))
const aligned = (bytes: number): number => Math.ceil(bytes / 4) * 4

/**
 * Parses the variable store, or returns undefined for an unknown format. The content is untrusted, because the guest
 * may have written anything.
 */
function variablesOf(flash: Buffer): Variable[] | undefined {
  if (flash.length < STORE.first || flash.toString('hex', STORE.at, STORE.sizeAt) !== STORE.guid)
    return undefined
  const variables: Variable[] = []
  let rest = flash.subarray(STORE.first, endOf(flash))
  while (rest.length >= HEADER.bytes && rest.readUInt16LE() === HEADER.magic) {
    const nameEnd = HEADER.bytes + rest.readUInt32LE(HEADER.nameBytes)
    const length = aligned(nameEnd + rest.readUInt32LE(HEADER.dataBytes))
    if (length > rest.length) break
    if (Object.values(STATE).includes(rest.readUInt8(HEADER.state)))
      variables.push({
        name: rest.toString('utf16le', HEADER.bytes, nameEnd - 2),
        bytes: rest.subarray(0, length),
      })
    rest = rest.subarray(length)
  }
  return variables
}

function holding(flash: Buffer, variables: readonly Variable[]): Buffer | undefined {
  const all = Buffer.concat(variables.map(({ bytes }) => bytes))
  if (STORE.first + all.length > endOf(flash)) return undefined
  const changed = Buffer.from(flash).fill(ERASED, STORE.first, endOf(flash))
  all.copy(changed, STORE.first)
  return changed
}

function mark(): Variable {
  const name = Buffer.from(`${MARK}\0`, 'utf16le')
  const bytes = Buffer.alloc(aligned(HEADER.bytes + name.length + 1))
  bytes.writeUInt16LE(HEADER.magic)
  bytes.writeUInt8(STATE.added, HEADER.state)
  bytes.writeUInt32LE(MARK_ATTRIBUTES, HEADER.attributes)
  bytes.writeUInt32LE(name.length, HEADER.nameBytes)
  bytes.writeUInt32LE(1, HEADER.dataBytes)
  // The 16 letters of the name of Godwit's own UEFI variable serve as its vendor GUID.
  bytes.write(MARK, HEADER.vendor)
  name.copy(bytes, HEADER.bytes)
  return { name: MARK, bytes }
}
