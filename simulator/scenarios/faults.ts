/** Faults that several scenarios share. Each returns a function that ends the fault. */
import type { SimHost } from '../host.ts'

export function kill(host: SimHost): () => void {
  host.kill()
  return () => host.start()
}

export function cutPower(host: SimHost): () => void {
  host.cutPower()
  return () => host.start()
}
