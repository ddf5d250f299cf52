/**
 * `npm run --silent raft:script -- FILE...`: runs Raft scripts (docs/internals/raft-scripts.md) and prints each with
 * the new output of its commands. So the output of a script that still passes is the script itself.
 */
import { readFileSync, writeFileSync } from 'node:fs'
import { resolve } from 'node:path'
import { parseArgs } from 'node:util'
import type { Step } from './data-driven.ts'
import { runRaftScript } from './run.ts'

const HELP = `Usage: npm run --silent raft:script -- [--rewrite | --print] FILE...

Runs scripts against Godwit's Raft core, and compares what each command prints with the output recorded in the script.
docs/internals/raft-scripts.md lists the commands.

Prints each script to standard output with the new output of its commands. Differences go to standard error.

  --rewrite   write the new output into the file instead
  --print     print only, without comparing

Exit status: 0 all output is as recorded, 1 some differs, 2 a script cannot be read.
`

const { values, positionals } = parseArgs({
  options: {
    rewrite: { type: 'boolean', default: false },
    print: { type: 'boolean', default: false },
    help: { type: 'boolean', short: 'h', default: false },
  },
  allowPositionals: true,
})

if (values.help || positionals.length === 0) {
  process.stdout.write(HELP)
  process.exitCode = values.help ? 0 : 2
} else {
  process.exitCode = Math.max(...positionals.map(run))
}

function run(file: string): number {
  try {
    // npm runs this in the project's folder; INIT_CWD is where the user called it.
    const path = resolve(process.env['INIT_CWD'] ?? '.', file)
    const { steps, text } = runRaftScript(readFileSync(path, 'utf8'))
    if (values.rewrite) writeFileSync(path, text)
    else process.stdout.write(text)
    if (values.rewrite || values.print) return 0
    const wrong = steps.filter(({ expected, actual }) => expected !== actual)
    process.stderr.write(wrong.map((step) => difference(file, step)).join(''))
    process.stderr.write(`${file}: ${steps.length - wrong.length} of ${steps.length} commands as written\n`)
    return wrong.length === 0 ? 0 : 1
  } catch (error) {
    process.stderr.write(`${file}: ${error instanceof Error ? error.message : String(error)}\n`)
    return 2
  }
}

/** Returns a line-by-line diff of a command's recorded and actual output. */
function difference(file: string, { command, expected, actual }: Step): string {
  const was = expected.split('\n')
  const is = actual.split('\n')
  const lines: string[] = []
  let at = 0
  for (const line of was) {
    const found = is.indexOf(line, at)
    if (found === -1) {
      lines.push(`- ${line}`)
      continue
    }
    for (; at < found; at++) lines.push(`+ ${is[at]}`)
    lines.push(`  ${line}`)
    at++
  }
  for (; at < is.length; at++) lines.push(`+ ${is[at]}`)
  return `${file}:${command.line}: ${command.name}\n${lines.map((line) => `    ${line}\n`).join('')}`
}
