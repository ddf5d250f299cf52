/**
 * Builds a page from look.css and the files of page/: one document, which loads nothing. Its script is one file with all that it
 * imports, without types and comments.
 */
import { readFileSync } from 'node:fs'
import { stripTypeScriptTypes } from 'node:module'
import { basename, dirname, join, resolve } from 'node:path'

const folder = join(import.meta.dirname, 'page')
const read = (file: string): string => readFileSync(resolve(folder, file), 'utf8')

const TYPE_IMPORT = /^import type [^;]*? from '[^']+'$/gm
const IMPORT = /^import \{([^}]*)\} from '(\.[a-z./-]+\.ts)'$/gm
const EXPORT = /^export (?:const|(?:async )?function|class) (\w+)/gm

/**
 * Returns the scripts of a file and its imports, with dependencies first. Each file appears once, in a scope of its
 * own.
 */
function modules(file: string, done: Set<string>): string[] {
  if (done.has(file)) return []
  done.add(file)
  const text = read(file).replace(TYPE_IMPORT, '')
  const imported = [...text.matchAll(IMPORT)].flatMap(([, , from = '']) =>
    modules(join(dirname(file), from), done),
  )
  const exported = [...text.matchAll(EXPORT)].map(([, name]) => name)
  const linked = text.replace(IMPORT, (_, names: string, from: string) => {
    const values = names.split(',').filter((name) => name.trim() !== '' && !/^\s*type /.test(name))
    return `const {${values.join(',').replaceAll(' as ', ': ')}} = ${variableOf(from)}`
  })
  const script = `const ${variableOf(file)} = (() => {\n${scriptOf(linked)}\nreturn { ${exported.join(', ')} }\n})()`
  return [...imported, script]
}

/**
 * Returns the variable that holds a module's exports. It uses only the base name, so no two files of a page may share a
 * name.
 */
const variableOf = (file: string): string => `$${basename(file, '.ts').replaceAll('-', '_')}`

const scriptOf = (text: string): string =>
  stripTypes(text)
    .replaceAll(/^\s*\/\*\*[\s\S]*?\*\/$|^\s*\/\/.*$/gm, '')
    .replaceAll(/^export /gm, '')
    .replaceAll(/[ \t]+$/gm, '')
    .replaceAll(/\n{2,}/g, '\n')
    .trim()

/**
 * Strips TypeScript types while suppressing Node's warning that this API is experimental. The warning would appear
 * between the JSON lines of the peer's log.
 */
function stripTypes(text: string): string {
  const emitWarning: unknown = Reflect.get(process, 'emitWarning')
  process.emitWarning = () => {}
  try {
    return stripTypeScriptTypes(text)
  } finally {
    Object.assign(process, { emitWarning })
  }
}

/** Returns the HTML of a page with its script and styles inlined. */
export const buildPage = (script: string): string =>
  read('frame.html')
    .replace(
      '<style></style>',
      () => `<style>\n${['../colours.css', '../look.css', 'page.css'].map(read).join('')}</style>`,
    )
    .replace(
      '<script></script>',
      () => `<script>\n'use strict'\n${modules(script, new Set()).join('\n')}\n</script>`,
    )
