/** Tab in real shells, each in a terminal of its own: what files and machines are called is never run. */
import { spawn, spawnSync } from 'node:child_process'
import { existsSync, mkdirSync, mkdtempSync, readFileSync, rmSync, writeFileSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import test from 'ava'
import { namesFile } from '../../../node/endpoints/control/names-file.ts'
import { SHELLS } from '../../../node/cli/completion/shells.ts'

const LAUNCHER = join(import.meta.dirname, '../../../node/godwit.js')
const home = mkdtempSync(join(tmpdir(), 'godwit-shells-'))
test.after.always(() => rmSync(home, { recursive: true, force: true }))

/** Stands for godwit on the PATH: completes as godwit does, and else notes the words that reached it. */
const SHIM = `#!/bin/sh
[ "$1" = complete ] && exec '${process.execPath}' '${LAUNCHER}' "$@"
printf '%s\\n' "$@" '' >> "$TYPED"
`
const START: Readonly<Record<(typeof SHELLS)[number], readonly [args: string, rc: string, setup: string]>> = {
  bash: ['--noprofile --rcfile rc.bash -i', 'rc.bash', "PS1='ready> '; . ./godwit.bash\n"],
  zsh: ['-i', '.zshrc', "autoload -U compinit; compinit -u; . ./godwit.zsh; PS1='ready> '\n"],
  fish: ['-i', '.config/fish/config.fish', "function fish_prompt; printf 'ready> '; end; . ./godwit.fish\n"],
}

const folder = join(home, 'disks')
mkdirSync(join(home, '.config/fish'), { recursive: true })
mkdirSync(folder)
writeFileSync(join(home, 'godwit'), SHIM, { mode: 0o755 })
const FILE = `odd $(touch ran) \`touch ran\` "b" 'c' ;&.img`
const VM = 'web-$(touch ran) `touch ran` "b"'
writeFileSync(join(folder, FILE), '')
writeFileSync(join(folder, 'plain disk.img'), '')
writeFileSync(join(folder, 'debian.img'), '')
writeFileSync(namesFile(home), JSON.stringify({ vm: [VM, 'db'], site: ['hill'] }))

/** The words that reach godwit when `lines` are typed, where \t is the Tab key. */
function enter(shell: string, start: string, lines: readonly string[]): Promise<string> {
  const noted = join(home, `typed-${shell}`)
  const env = {
    PATH: `${home}:${process.env['PATH']}`,
    HOME: home,
    GODWIT_DATA_DIR: home,
    TYPED: noted,
    TERM: 'dumb',
    LANG: 'C.UTF-8',
  }
  return new Promise((resolve, reject) => {
    const child = spawn('script', ['-qec', `${shell} ${start}`, '/dev/null'], { cwd: home, env })
    const rest = [...lines, 'exit']
    let shown = ''
    child.stdout.setEncoding('utf8').on('data', (text: string) => {
      shown += text
      const at = shown.indexOf('ready> ')
      const line = at < 0 ? undefined : rest.shift()
      if (line === undefined) return
      shown = shown.slice(at + 7)
      child.stdin.write(`${line}\n`)
    })
    child.on('error', reject)
    child.on('close', () => resolve(existsSync(noted) ? readFileSync(noted, 'utf8') : `not run: ${shown}`))
  })
}

/** What is typed, and the words that reach godwit. */
const TYPED: readonly (readonly [line: string, words: readonly string[]])[] = [
  ['godwit vm sho\td\t', ['vm', 'show', 'db']],
  ['godwit vm show we\t', ['vm', 'show', VM]],
  ['godwit vm list -o csv\t-c name --output=y\t', ['vm', 'list', '-o', 'csv', '-c', 'name', '--output=yaml']],
  ['godwit vm move db --to=hi\t', ['vm', 'move', 'db', '--to=hill']],
  ['godwit image import a disks/o\t', ['image', 'import', 'a', `disks/${FILE}`]],
  ['godwit vm create -f ~/disks/p\t', ['vm', 'create', '-f', join(folder, 'plain disk.img')]],
  ['godwit --config=disks/o\t status', [`--config=disks/${FILE}`, 'status']],
]

for (const shell of SHELLS) {
  test(`${shell} completes names as they are, and runs nothing of them`, async (t) => {
    if (spawnSync(shell, ['--version']).error !== undefined) {
      t.log(`skipped: ${shell} is not installed`)
      return t.pass()
    }
    const [args, rc, setup] = START[shell]
    writeFileSync(join(home, rc), setup)
    const { stdout } = spawnSync(process.execPath, [LAUNCHER, 'completion', shell])
    writeFileSync(join(home, `godwit.${shell}`), stdout)
    const reached = await enter(
      shell,
      args,
      TYPED.map(([line]) => line),
    )
    t.is(reached, TYPED.map(([, words]) => `${words.join('\n')}\n\n`).join(''))
    t.false(existsSync(join(home, 'ran')))
    return t.false(existsSync(join(folder, 'ran')))
  })
}

test('a script that names no shell is offered nothing, because it may let bash expand words', (t) => {
  const { stdout } = spawnSync(process.execPath, [LAUNCHER, 'complete', '--', 'vm', 'show', ''], {
    encoding: 'utf8',
    env: { GODWIT_DATA_DIR: home, HOME: home },
  })
  t.is(stdout, '')
})
