/** Adds the types of `godwit/client` to the application: its declaration, and those of the sources and packages that it refers to. */
import { cpSync, rmSync } from 'node:fs'
import { join, relative } from 'node:path'
import { PROJECT, run } from './project.ts'

const CLIENT = 'node/cli/client'
const OPTIONS = [
  '--ignoreConfig',
  '--strict',
  '--exactOptionalPropertyTypes',
  '--module',
  'nodenext',
  '--target',
  'esnext',
]
/** Matches the types of Node and TypeScript, which are left out because a program that uses the client has its own. */
const OF_PLATFORM = /node_modules\/(@types|@typescript|typescript|undici-types)\//

export function addDeclarations(application: string): void {
  // The declarations are emitted inside the checkout, where the compiler finds the types of packages.
  const all = join(PROJECT, 'dist/types')
  const emit = ['--declaration', '--emitDeclarationOnly', '--noCheck', '--types', 'node']
  // The client's code imports most of the sources, but its types need only these files.
  for (const files of [
    ['--noResolve', `${CLIENT}.ts`],
    ['node/rpc/operations.ts', 'node/endpoints/control/envelope.ts'],
  ])
    run('tsc', [...OPTIONS, ...emit, '--rootDir', PROJECT, '--outDir', all, ...files])
  const needed = run('tsc', [...OPTIONS, '--listFilesOnly', join(all, `${CLIENT}.d.ts`)])
  for (const file of needed.trim().split('\n'))
    if (!OF_PLATFORM.test(file))
      cpSync(file, join(application, relative(file.startsWith(all) ? all : PROJECT, file)))
  rmSync(all, { recursive: true })
}
