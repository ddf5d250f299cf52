/**
 * Part of `npm run check`: finds calls of routines that lack their `yield*`, and thus do nothing (node/base/routine.ts).
 * A routine must be delegated to, or stand where a routine is expected, as in `attempt(save())`.
 *
 * `node test/unyielded.ts [TSCONFIG]`
 */
import { readFileSync } from 'node:fs'
import { relative, resolve } from 'node:path'
import { type Expression, type Node, SyntaxKind } from 'typescript/unstable/ast'
import { API, type Type } from 'typescript/unstable/sync'

const config = resolve(process.argv[2] ?? 'tsconfig.json')
const api = new API()
const { checker, program } = api.updateSnapshot({ openProjects: [config] }).getProject(config)!

/** Files that can get hold of a routine. The others are skipped, to save time. */
const MEETS_ROUTINES = /\/(features|toolkit|api)\/|\/routine\.ts/
/** The runner itself keeps routines in variables. */
const EXEMPT = /\/node_modules\/|\/base\/routine\.ts$/
const known = new Map<Type, boolean>()

for (const path of program.getSourceFileNames()) {
  if (EXEMPT.test(path) || !MEETS_ROUTINES.test(path + readFileSync(path, 'utf8'))) continue
  const file = program.getSourceFile(path)!
  const calls = undelegatedCalls(file)
  checker.getTypeAtLocation(calls).forEach((type, at) => {
    const call = calls[at]!
    if (!isRoutine(type) || isHandedOver(call)) return
    const line = file.text.slice(0, call.end).split('\n').length
    console.error(`${relative('.', path)}:${line}: this routine never runs; write yield* before it`)
    process.exitCode = 1
  })
}
api.close()

function undelegatedCalls(node: Node, found: Node[] = []): Node[] {
  if (node.kind === SyntaxKind.CallExpression && !hasAsterisk(userOf(node))) found.push(node)
  node.forEachChild((child) => void undelegatedCalls(child, found))
  return found
}

/** The node that gets the value of an expression. */
function userOf(node: Node): Node {
  const { parent } = node
  const isBranch =
    parent.kind === SyntaxKind.ConditionalExpression && Reflect.get(parent, 'condition') !== node
  return isBranch || parent.kind === SyntaxKind.ParenthesizedExpression ? userOf(parent) : parent
}

/** True of `yield*` and of `function*`. */
function hasAsterisk(node: Node): boolean {
  return Reflect.get(node, 'asteriskToken') !== undefined
}

function isHandedOver(call: Node): boolean {
  let user = userOf(call)
  const expected = checker.getContextualType(call as Expression)
  if (user.kind !== SyntaxKind.ReturnStatement && user.kind !== SyntaxKind.ArrowFunction)
    return isRoutine(expected)
  while (Reflect.get(user, 'parameters') === undefined) user = user.parent
  // A plain function may return a routine. Its callers are checked in turn.
  return !hasAsterisk(user) && (expected === undefined || isRoutine(expected) || isHandler(user))
}

/** The return type of a handler does not show its routine if the answer is `unknown`, which absorbs the rest of a union. */
function isHandler({ parent }: Node): boolean {
  const table = parent.kind === SyntaxKind.PropertyAssignment ? parent.parent : parent
  if (table.kind !== SyntaxKind.ObjectLiteralExpression) return false
  const expected = checker.getContextualType(table as Expression)
  return expected !== undefined && /^Handlers(Of<|$)/.test(checker.typeToString(expected))
}

function isRoutine(type: Type | undefined): boolean {
  if (type === undefined) return false
  if (!known.has(type)) {
    const isGenerator = (): boolean =>
      type.getSymbol()?.name === 'Generator' && checker.typeToString(type).includes('Routine')
    known.set(type, type.isUnionType() ? type.getTypes().some(isRoutine) : isGenerator())
  }
  return known.get(type) === true
}
