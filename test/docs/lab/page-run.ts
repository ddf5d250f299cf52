/**
 * Works through one page from top to bottom, inside the sandbox (sandbox.ts). It goes on after a fault, so that one run prints
 * all faults. The transcript has the whole output of every command and script.
 */
import assert from 'node:assert/strict'
import { appendFileSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { setTimeout as sleep } from 'node:timers/promises'
import { parse } from 'yaml'
import { agrees, isRequest, recorded } from '../page-output.ts'
import { commandsOf, type PageCommand, type PageFile, stepsOf, withOutput } from '../page-steps.ts'
import { misfits, type Needs, needsOf } from '../situation.ts'
import { read, ROOT, situationOf } from '../written-pages.ts'
import { formMesh } from './first-mesh.ts'
import { CONFIG, type Host } from './host.ts'
import { PageLab } from './page-lab.ts'
import { runScript, type Typed, typeAt } from './terminal.ts'

/** Time limits of a command or script. After a command has failed, later ones often wait for something that never comes. */
const SECONDS = { usual: 90, debian: 400, shareAfterFailure: 1 / 3 }
const REPEAT_MS = 3_000
const REPORTED_LINES = 25

assert.equal(process.ppid, 1, 'this program changes the network, so it runs only in its sandbox')
const [page = '', mode = '', folder = '', scratch = ''] = process.argv.slice(2)
const situation = situationOf(page)
const steps = stepsOf(read(page))
const commands = steps.filter((step) => step.kind === 'command')
const lab = new PageLab()
let faults = 0
let hasFailed = false

for (const misfit of misfits(situation, commands)) report(1, misfit)
try {
  const isTyped = commands.some((command) => needsOf(situation, commands, command).lacks === undefined)
  if (isTyped) await prepare()
  for (const step of isTyped ? steps : commands) {
    if (step.kind === 'file') write(step)
    else await perform(step, needsOf(situation, commands, step))
  }
} catch (error) {
  report(1, `the run was given up: ${(error as Error).message}`)
}
console.log(`${page}: ${commands.length} commands, ${faults} faults, ${Math.round(process.uptime())} s`)
process.exit(faults === 0 ? 0 : 1)

async function prepare(): Promise<void> {
  await lab.open(situation, folder, scratch)
  await formMesh(lab, situation, async (host, text) => {
    if (!(await script(host, text, 1))) throw new Error('the mesh could not be made')
  })
  if (situation.before !== undefined) await script(lab.host(), situation.before, 1)
}

function write({ content, path }: PageFile): void {
  if (path === CONFIG) lab.host().configure(parse(content))
  else writeFileSync(lab.host().file(path), content, { mode: content.startsWith('#!') ? 0o755 : 0o644 })
}

async function perform(command: PageCommand, needs: Needs): Promise<void> {
  const { line, output, text } = command
  const fault = (why: string, screen?: string[]): void => report(line, `${text}: ${why}`, screen)
  if (needs.before !== undefined) await script(lab.host(command.host), needs.before, line, needs)
  if (needs.lacks !== undefined) {
    if (isRequest(output)) fault('a command that is not typed cannot be recorded')
    return
  }
  const { exit, screen } = await transcribe(`${command.host}# ${text}`, line, type(command, needs))
  if (exit !== (needs.exit ?? 0)) {
    hasFailed = true
    return fault(endOf(exit), screen)
  }
  if (agrees(output, screen, needs.varies)) return
  if (mode === 'check' || (mode === 'record' && !isRequest(output)))
    return fault('the page shows other output than this', screen)
  const lines = recorded(output, screen)
  if (lines === undefined) return fault('the output lacks the lines that the page asks for', screen)
  // The page is read again, because its writer may have changed it meanwhile.
  const present = read(page)
  const same = commandsOf(present)[commands.indexOf(command)]
  if (same?.text !== text) return fault('the commands of the page have changed', screen)
  writeFileSync(join(ROOT, page), withOutput(present, same, lines))
}

async function type({ host, output, text }: PageCommand, needs: Needs): Promise<Typed> {
  const limitMs = limitOf(needs)
  const deadlineMs = performance.now() + limitMs
  const isLate = (): boolean => performance.now() + REPEAT_MS > deadlineMs
  const isEnough = (screen: string[]): boolean =>
    isLate() ||
    (isRequest(output) ? recorded(output, screen) !== undefined : agrees(output, screen, needs.varies))
  const typing = { limitMs, input: needs.input, isEnough: needs.endless === true ? isEnough : undefined }
  for (;;) {
    const typed = await typeAt(lab.host(host), text, typing)
    const isRight = typed.exit === (needs.exit ?? 0) && isEnough(typed.screen)
    if (needs.eventually !== true || isRight || isLate()) return typed
    await sleep(REPEAT_MS)
  }
}

async function script(host: Host, text: string, line: number, needs: Needs = {}): Promise<boolean> {
  const title = `(script on ${host.place.name}) ${text.trim()}`
  const { exit, screen } = await transcribe(title, line, runScript(host, text, limitOf(needs)))
  if (exit !== 0) {
    hasFailed = true
    report(line, `${title}: ${endOf(exit)}`, screen)
  }
  return exit === 0
}

function limitOf({ seconds }: Needs): number {
  const usual = situation.guest === 'debian' ? SECONDS.debian : SECONDS.usual
  return 1_000 * (seconds ?? Math.round(hasFailed ? usual * SECONDS.shareAfterFailure : usual))
}

async function transcribe(title: string, line: number, running: Promise<Typed>): Promise<Typed> {
  const file = join(folder, 'transcript.txt')
  const startedMs = performance.now()
  appendFileSync(file, `${title}\n`)
  const typed = await running
  const seconds = ((performance.now() - startedMs) / 1_000).toFixed(1)
  appendFileSync(file, [...typed.screen, `[line ${line}, ${seconds} s: ${endOf(typed.exit)}]\n\n`].join('\n'))
  return typed
}

function endOf(exit: Typed['exit']): string {
  return typeof exit === 'number' ? `it exited with ${exit}` : exit
}

function report(line: number, fault: string, screen: readonly string[] = []): void {
  faults += 1
  console.log([`${page}:${line}: ${fault}`, ...screen.slice(-REPORTED_LINES)].join('\n    '))
}
