/** Virtual time cannot wait for `import()`. So all features are loaded beforehand, and each peer still has to ask for those that it uses. */
import { type FeatureRow, FEATURES } from '../node/features/features.ts'
import type { Module } from '../node/ports.ts'

const modules = new Map<unknown, unknown>()
for (const { load } of Object.values<FeatureRow>(FEATURES)) modules.set(load, await load())

export const preloaded = <T>(module: Module<T>): T => modules.get(module) as T
