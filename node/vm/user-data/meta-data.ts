/** The texts of cloud-init besides the user data: meta-data and network configuration, both maps in YAML 1.1. */
import { type Document, isMap, parseDocument } from 'yaml'
import type { VmId } from '../../../protocols/ids.ts'
import type { VmSpec } from '../spec/spec.ts'

type Seeded = { readonly cloudInit?: { readonly metaData?: string | undefined } | undefined }

/**
 * Returns the `meta-data` of a VM. The result for machine layout 1 must never change, because cloud-init treats another
 * instance-id as another first boot.
 */
export function metaDataOf(vm: VmId, { cloudInit, machine = 1, name }: VmSpec): string {
  const written = cloudInit?.metaData
  if (written === undefined) return `instance-id: ${vm}\nlocal-hostname: ${yamlName(name)}\n`
  return machine === 1 ? written : withInstanceId(written, vm)
}

/** Appends the number of a later run of cloud-init to the instance id, so that the guest applies its new user data. */
export function forRun(metaData: string, run: number | undefined): string {
  const document = run === undefined ? undefined : parseMap(metaData)
  document?.set('instance-id', `${String(document.get('instance-id'))}.${run}`)
  return document === undefined ? metaData : String(document)
}

/** Whether a fork, or a VM from a backup, has the meta-data that its original VM got from the spec `written`. */
export function keepsIdentity(twin: Seeded, written: Seeded): boolean {
  const kept = twin.cloudInit?.metaData ?? ''
  const own = written.cloudInit?.metaData
  const [, original] = /^instance-id: ([0-9a-z]{8}-[0-9A-Z]{26})$/m.exec(kept) ?? []
  if (original === undefined) return false
  return own === undefined
    ? /^instance-id: \S+\nlocal-hostname: \S+\n$/.test(kept)
    : kept === withInstanceId(own, original)
}

/**
 * Quotes a host name if necessary. cloud-init reads YAML 1.1, where `101`, `0x1f`, `2024-01-01` and `on` are not text.
 * It stops at a host name that is not text, before it configures the network or users. Other names are not quoted, so
 * that the seeds of existing VMs do not change.
 */
const yamlName = (name: string): string =>
  /^(\d.*|y|n|yes|no|on|off|true|false|null)$/.test(name) ? `"${name}"` : name

/**
 * Adds an instance-id to meta-data that lacks one. Otherwise all VMs would have the same id, and a guest on a copied
 * disk would not notice its first boot.
 */
function withInstanceId(metaData: string, vm: VmId): string {
  const document = parseMap(metaData)
  if (document === undefined || document.has('instance-id')) return metaData
  document.set('instance-id', vm)
  return String(document)
}

/**
 * Whether cloud-init can read the text. cloud-init skips an unreadable file, which would leave the guest without a
 * network.
 */
export const isYamlMap = (text: string): boolean => parseMap(text) !== undefined

function parseMap(text: string): Document | undefined {
  try {
    const document = parseDocument(text, { version: '1.1' })
    return document.errors.length === 0 && isMap(document.contents) ? document : undefined
  } catch {
    // Deep nesting exhausts the stack of the parser. It throws nothing else.
    return undefined
  }
}
