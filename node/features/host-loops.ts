/** The loops that every peer runs, whichever features it has loaded. */
import type { Loop } from '../toolkit/loops.ts'
import type { Context } from './context.ts'
import { FEATURE_LOADING } from './loader.ts'

export const HOST_LOOPS: readonly Loop<Context>[] = [FEATURE_LOADING]
