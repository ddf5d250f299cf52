import { refreshLoad, refreshReplicas } from '../fresh-load.ts'
import { plainCallbackOf } from './bridge.ts'

export const withFreshLoad = plainCallbackOf(refreshLoad)
export const withFreshReplicas = plainCallbackOf(refreshReplicas)
