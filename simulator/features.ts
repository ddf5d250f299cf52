/** Virtual time cannot wait for `import()`. So a simulated peer gets the module that a row of features.ts names through `require`. */
import { createRequire } from 'node:module'
import type { Module } from '../node/ports.ts'

const require = createRequire(new URL('../node/features/', import.meta.url))

export const loadAtOnce = <T>(module: Module<T>): T =>
  require(/import\(['"](.+)['"]\)/.exec(String(module))?.[1] ?? '') as T
