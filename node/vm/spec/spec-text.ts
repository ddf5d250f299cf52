/**
 * Reads a VM spec from YAML or JSON text, also as `vm show -o yaml` prints it. A fault is returned with its line, column
 * and key.
 */
import { z } from 'zod'
import { SPEC_BYTES_MAX } from '../../../protocols/limits.ts'
import { failed, type Outcome } from '../../../protocols/outcome.ts'
import { parseYaml } from '../../base/config/yaml.ts'
import { decodeText } from '../../base/decode-text.ts'
import { cloudConfigFault } from '../user-data/cloud-config.ts'
import { foreignFile } from '../foreign-files.ts'
import { isYamlMap } from '../user-data/meta-data.ts'
import { SPEC_ALIASES } from './spec-size.ts'
import { newSpec } from './spec-checks.ts'
import type { NewSpec } from './spec.ts'
import { userDataFor } from '../user-data/user-data-format.ts'
import { envFileFault } from '../containers/env-file.ts'
import { isContainer } from '../runtimes.ts'

/**
 * The schema of a spec file, which also validates the texts for cloud-init. It is only for specs that people write,
 * because a program may send any text for cloud-init.
 */
export const writtenSpec = newSpec.transform((spec, context): NewSpec => {
  const { cloudInit } = spec
  if (cloudInit === undefined) return spec
  const refuse = (key: string, message: string): NewSpec => {
    context.addIssue({ code: 'custom', path: ['cloudInit', key], message })
    return spec
  }
  for (const key of ['metaData', 'networkConfig'] as const)
    if ((cloudInit[key] ?? '').trim() !== '' && !isYamlMap(cloudInit[key] ?? ''))
      return refuse(key, 'must be the text of a map in YAML')
  if (isContainer(spec)) {
    const why = envFileFault(cloudInit.userData)
    return why === undefined ? spec : refuse('userData', why)
  }
  const read = userDataFor(cloudInit.userData)
  if ('why' in read) return refuse('userData', read.why)
  const fault = cloudConfigFault(read.text)
  if (fault !== undefined) return refuse('userData', fault)
  return { ...spec, cloudInit: { ...cloudInit, userData: read.text } }
})

/** @param copy The name of the new VM, if the text is the output of `vm show` for an existing VM. */
export function parseSpec(text: string | Uint8Array, file: string, copy?: string): Outcome<NewSpec> {
  const bytesMax = SPEC_BYTES_MAX
  const fault = (why: string): Outcome<never> =>
    failed({ code: 'SPEC_INVALID', file, line: 1, column: 1, key: 'document', why })
  const decoded = typeof text === 'string' ? text : decodeText(text.subarray(0, bytesMax))
  const foreign = foreignFile(decoded)
  if (foreign !== undefined) return fault(foreign)
  const parsed = parseYaml({
    code: 'SPEC_INVALID',
    file,
    text,
    bytesMax,
    schema: writtenSpec,
    aliases: SPEC_ALIASES,
    within: (value) => openShown(value, copy),
  })
  if (!parsed.ok) return withNoBreakSpace(parsed, decoded)
  // Defaults and escapes make the stored JSON longer than the file, and a log entry holds no more than `bytesMax`.
  const bytes = Buffer.byteLength(JSON.stringify(parsed.value))
  return bytes <= bytesMax ? parsed : fault(`${bytes} bytes as JSON with all defaults, over ${bytesMax}`)
}

/**
 * Parses the spec in the folder of `vm export`. Its user data is not validated, because it is what the VM had,
 * whichever program reads it.
 */
export const parseExportedSpec = (text: Uint8Array, file: string): Outcome<NewSpec> =>
  // The size limit is larger than usual, because YAML indents each line of the user data.
  parseYaml({
    code: 'SPEC_INVALID',
    file,
    text,
    bytesMax: 4 * SPEC_BYTES_MAX,
    schema: newSpec,
    aliases: SPEC_ALIASES,
  })

/**
 * Points a parse failure at a no-break space, if the text has one. Text from web pages may hold such spaces, which look
 * normal but which YAML treats as letters.
 */
function withNoBreakSpace<T extends Outcome<never>>(parsed: T, text: string): T | Outcome<never> {
  if (parsed.ok || parsed.failure.code !== 'SPEC_INVALID') return parsed
  const found = /^[^#"'\n]*?\u00a0/m.exec(text)
  if (found === null) return parsed
  const line = text.slice(0, found.index).split(/\r\n?|\n/).length
  const why = 'a no-break space, as text from web pages has it: type a normal one'
  return failed({ ...parsed.failure, line, column: found[0].length, key: 'yaml', why })
}

/** Returns the id of the VM if the text is the output of `vm show`. */
export function shownVm(text: string | Uint8Array): string | undefined {
  const parsed = parseYaml({
    code: 'SPEC_INVALID',
    file: '',
    text,
    bytesMax: SPEC_BYTES_MAX,
    schema: z.object({ kind: z.literal('vm-detail'), item: z.object({ vm: z.object({ id: z.string() }) }) }),
  })
  return parsed.ok ? parsed.value.item.vm.id : undefined
}

/**
 * Returns the path of the spec within the output of `vm show`, and adapts that spec for a new VM. Returns an empty path
 * for a plain spec.
 */
function openShown(value: unknown, copy: string | undefined): string[] {
  const { kind, item } = (value ?? {}) as { kind?: unknown; item?: { spec?: Record<string, unknown> } }
  const spec = item?.spec
  if (kind !== 'vm-detail' || typeof spec !== 'object' || spec === null) return []
  if (copy !== undefined && copy !== spec['name']) delete spec['uuid']
  if (copy !== undefined) spec['name'] = copy
  // An existing VM without `machine` has layout 1, while a new spec without the key asks for the newest layout.
  spec['machine'] ??= 1
  return ['item', 'spec']
}
