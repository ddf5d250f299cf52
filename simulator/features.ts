/**
 * Loads the modules of features.ts synchronously with `require`, because a simulated peer on virtual time cannot wait
 * for `import()`.
 */
import { createRequire } from 'node:module'
import type { Module } from '../node/ports.ts'

const require = createRequire(new URL('../node/features/', import.meta.url))

export const loadAtOnce = <T>(module: Module<T>): T =>
  require(/import\(['"](.+)['"]\)/.exec(String(module))?.[1] ?? '') as T
