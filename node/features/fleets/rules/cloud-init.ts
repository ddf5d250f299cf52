/**
 * Fills the placeholders in cloud-init texts. A YAML scalar with a placeholder is rewritten in double quotes, so a
 * value cannot inject YAML. All other bytes are unchanged, so `0644` and `yes` keep their meaning for the guest, and
 * the result does not depend on the YAML library's version.
 */
import { parseDocument, visit } from 'yaml'
import { type MistakeKind, NEEDS_QUOTES, valueAt } from '../../../base/config/yaml.ts'
import { CLOUD_CONFIG } from '../../../vm/user-data/cloud-config.ts'
import { quoted } from '../../../vm/user-data/secret-filling.ts'
import { userDataFor } from '../../../vm/user-data/user-data-format.ts'
import { hasPlaceholder, NOT_IN_SHELL, PLACEHOLDER } from './placeholders.ts'
import { isEnvFile, filledLines } from '../../../vm/containers/env-file.ts'

type Filler = {
  readonly fill: (text: string) => string
  readonly refuse: (why: string, kind?: MistakeKind) => string
}

/**
 * The pattern that a value must match after each YAML tag. A template uses such a tag to get a number or boolean
 * instead of text.
 */
const TAGGED: Readonly<Record<string, RegExp>> = {
  'tag:yaml.org,2002:int': /^(0|-?[1-9]\d*)$/,
  'tag:yaml.org,2002:bool': /^(true|false|yes|no|on|off)$/i,
}

export function filledUserData(written: string, filler: Filler): string {
  if (isEnvFile(written)) {
    const filled = filledLines(written, filler.fill)
    return 'why' in filled ? filler.refuse(filled.why) : filled.text
  }
  const read = userDataFor(written)
  if ('why' in read) return filler.refuse(read.why)
  if (CLOUD_CONFIG.test(read.text)) return filledYaml(read.text, filler)
  return hasPlaceholder(read.text)
    ? filler.refuse(
        'only #cloud-config takes placeholders. Put a script into its write_files, and pass the value in runcmd: [/opt/setup, "${site.name}"]',
      )
    : filler.fill(read.text)
}

export function filledYaml(text: string, { fill, refuse }: Filler): string {
  if (text.search(PLACEHOLDER) < 0) return text
  const parts: string[] = []
  let copied = 0
  try {
    const document = parseDocument(text, { version: '1.1', uniqueKeys: false, prettyErrors: false })
    const [error] = document.errors
    if (error !== undefined) {
      const [at] = error.pos
      return refuse(
        `its line ${text.slice(0, at).split('\n').length}: ${text.startsWith('${', at - 1) ? NEEDS_QUOTES : error.message}`,
      )
    }
    const script = scriptsIn(document.toJS()).find(([, each]) => hasPlaceholder(each))
    if (script !== undefined) return refuse(`${script[0]}: ${NOT_IN_SHELL}`)
    visit(document, {
      Scalar(_, { range, source = '', tag = '', type }) {
        if (!range || source.search(PLACEHOLDER) < 0) return
        const filled = fill(source)
        if (Object.hasOwn(TAGGED, tag) && !TAGGED[tag]?.test(filled))
          refuse(`${source} is ${filled}, which is no ${tag.replace(/.*:/, '!!')}`, 'mistyped-cell')
        parts.push(text.slice(copied, range[0]), quoted(filled), type?.startsWith('BLOCK') ? '\n' : '')
        copied = range[1]
      },
    })
  } catch {
    return refuse('is nested too deeply, or its aliases cannot be resolved')
  }
  return parts.join('') + text.slice(copied)
}

const SHELL = /(^|\/)((ba|da|a|k|z|c|tc|fi)?sh|su|runuser|python[\d.]*|perl)$/
const SCRIPT_FILE = /\.(ba)?sh$|[/.](bashrc|profile|bash_profile|rc\.local)$|\/cron(tab|\.\w+)?(\/|$)/

/** The texts of a cloud-config that a shell runs, each with its key. */
function scriptsIn(config: unknown): [key: string, text: unknown][] {
  const each = (key: string, scriptOf: (item: unknown) => unknown): [string, unknown][] =>
    Object.entries(valueAt(config, key.split('.')) ?? []).map(([at, item]) => [
      `${key}[${at}]`,
      scriptOf(item),
    ])
  return [
    ...['runcmd', 'bootcmd', 'snap.commands'].flatMap((key): [string, unknown][] => [
      [key, valueAt(config, key.split('.'))],
      ...each(key, scriptOfCommand),
    ]),
    ['power_state.condition', scriptOfCommand(valueAt(config, ['power_state', 'condition']))],
    ...each('write_files', (file) => {
      const content = String(valueAt(file, ['content']))
      return (content.startsWith('#!') || SCRIPT_FILE.test(String(valueAt(file, ['path'])))) && content
    }),
  ]
}

/**
 * Returns the part of a cloud-init command that a shell parses. cloud-init quotes the words of a list, so in a list
 * only a script such as the argument of `sh -c` counts.
 */
export function scriptOfCommand(command: unknown): unknown {
  if (!Array.isArray(command)) return command
  const words = command.map(String)
  if (words[0] === 'eval') return words.join(' ')
  const shell = words.findIndex((word) => SHELL.test(word))
  const flag = words.findIndex(
    (word, at) => shell >= 0 && at > shell && /^-\w*[ce]\w*$|^--command$/.test(word),
  )
  return flag >= 0 && words.slice(flag).find((word) => !/^(-|pipefail$)/.test(word))
}
