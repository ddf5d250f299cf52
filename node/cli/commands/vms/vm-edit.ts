/**
 * `vm edit`: opens a VM's spec in the operator's editor. The changes are sent like the flags of `vm set`.
 *
 * Invariant: an edited text is deleted only once it has taken effect.
 */
import { spawn } from 'node:child_process'
import { once } from 'node:events'
import { mkdtemp, rm, writeFile } from 'node:fs/promises'
import { tmpdir } from 'node:os'
import { join, resolve } from 'node:path'
import { isDeepStrictEqual } from 'node:util'
import { must } from '../../../../protocols/outcome.ts'
import type { VmSpec } from '../../../vm/spec/spec.ts'
import type { Command } from '../../command.ts'
import { isAtTerminal, isYes, needsConsent } from '../../input/confirmation.ts'
import { causeOfError, usage } from '../../failures.ts'
import type { Session } from '../../session.ts'
import { readText } from '../../input/text-input.ts'
import { VM } from '../arguments.ts'
import { withSlots } from './vm-disk-flags.ts'
import { sendChanges, VM_CHANGED } from './vm-machine.ts'
import { checkExact } from '../../exact-names.ts'
import { mayDestroy } from '../../../rpc/exact-names.ts'
import { isMap } from '../../../base/plain-data.ts'
import { confirmedChanges } from '../../losses.ts'

export const vmEdit: Command = {
  name: 'vm edit',
  group: 'Create and change',
  summary: 'Change the spec of a VM in an editor',
  about:
    'The editor is $VISUAL, $EDITOR or vi. The changes take effect as those of vm set do, and are refused if the spec has changed ' +
    'meanwhile. After a mistake the text stays in a file.',
  arguments: [VM],
  options: [
    {
      flags: '-f, --file <file>',
      summary: 'go on with the text that an earlier vm edit has kept',
      file: 'read',
    },
  ],
  destroys: { what: 'the disks and the protection that the edited text removes or shortens' },
  examples: [['vm edit web', 'all of its spec but the user data']],
  ending: VM_CHANGED,
  timeout: '30s',
  run: edit,
}

const READ_AS = /^# It was read as ([0-9a-f]{64})\b/m

async function edit(session: Session): Promise<number> {
  const { io } = session
  const editor = io.env['VISUAL'] || io.env['EDITOR'] || (isAtTerminal(session) ? 'vi' : undefined)
  if (editor === undefined) return usage('vm edit needs a terminal, or $EDITOR', 'godwit vm set --help')
  const name = session.word('vm')
  const before = await session.get('vm.show', { name })
  const { spec, vm } = before
  const [{ digestOf }, { parseSpec }] = await Promise.all([
    import('../../../vm/spec/spec-digest.ts'),
    import('../../../vm/spec/spec-text.ts'),
  ])
  const { cloudInit: _, ...shown } = { ...spec, machine: spec.machine ?? 1, disks: withSlots(spec) }
  const earlier = session.text('file')
  const folder = earlier === undefined ? await mkdtemp(join(tmpdir(), 'godwit-edit-')) : undefined
  const file = resolve(io.cwd, earlier ?? join(folder ?? '', `${spec.name}.yaml`))
  if (folder !== undefined) await writeFile(file, await textFor(shown, digestOf(spec)))
  const read = (): string => readText(io, file)
  const ifDigest = READ_AS.exec(read())?.[1] ?? digestOf(spec)
  const apply = async (): Promise<number> => {
    await runEditor(session, editor, file)
    const text = read()
    // If the text omits `machine` or `cpuModel`, the VM keeps its values, which may differ from the defaults of a new
    // VM.
    const {
      machine = shown.machine,
      cpuModel = shown.cpuModel,
      ...rest
    } = /^\s*[^#\s]/m.test(text) ? must(parseSpec(text, file)) : shown
    const changes = patchOf(shown, { ...rest, machine, cpuModel })
    if (mayDestroy(changes)) {
      await checkExact(session, 'vm', name, vm)
      if (needsConsent(session) && !(await confirmedChanges(session, vm.id, before, changes))) return 1
    }
    if (Object.keys(changes).length > 0) return sendChanges(session, { name: vm.id, changes, ifDigest })
    session.note('nothing was changed')
    return 0
  }
  for (;;) {
    try {
      const exit = await apply()
      if (exit !== 0) session.note(`your text is in ${file}`)
      else if (folder !== undefined) await rm(folder, { recursive: true, force: true })
      return exit
    } catch (error) {
      const { message } = error as Error
      const isOutdated = causeOfError(error).code === 'spec-outdated'
      if (!isOutdated && isAtTerminal(session) && (await isYes(session, `${message}. Edit it again?`)))
        continue
      session.note(
        `your text is in ${file}${isOutdated ? '' : `; go on with \`godwit vm edit ${spec.name} -f ${file}\``}`,
      )
      throw error
    }
  }
}

async function textFor(spec: VmSpec, digest: string): Promise<string> {
  const { stringify } = await import('yaml')
  return [
    `# The spec of ${spec.name}. Save it and leave the editor; an empty text changes nothing.`,
    '# A disk keeps its slot, and a new one names none. A snapshot is made before a disk goes.',
    `# It was read as ${digest}`,
    stringify(spec),
  ].join('\n')
}

/**
 * Runs the editor through a shell, as git does, because $EDITOR may contain options. Meanwhile the CLI leaves Ctrl-C to
 * the editor.
 */
async function runEditor({ io }: Session, editor: string, file: string): Promise<void> {
  const listen = io.onInterrupt(() => {})
  const terms = { stdio: 'inherit', cwd: io.cwd, env: io.env } as const
  const child =
    process.platform === 'win32'
      ? spawn(`${editor} "${file}"`, { ...terms, shell: true })
      : spawn('/bin/sh', ['-c', `${editor} "$1"`, 'sh', file], terms)
  const [code, signal] = (await once(child, 'exit').finally(listen)) as [number | null, string | null]
  if (code !== 0)
    usage(`the editor (${editor}) has ended with ${signal ?? `status ${code}`}, so nothing was changed`)
}

type Keys = Readonly<Record<string, unknown>>

/** Returns the merge patch (RFC 7396) that turns `before` into `after`. */
export function patchOf(before: Keys, after: Keys): Keys {
  const keys = [...new Set([...Object.keys(before), ...Object.keys(after)])]
  return Object.fromEntries(
    keys.flatMap((key) => {
      const old = before[key]
      const now = after[key]
      if (isDeepStrictEqual(old, now)) return []
      return [[key, isMap(old) && isMap(now) ? patchOf(old, now) : (now ?? null)]]
    }),
  )
}
