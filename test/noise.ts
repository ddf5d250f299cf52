/** Incompressible test data that is the same in every run. */
import { createCipheriv, hash } from 'node:crypto'

/** Different seeds give unrelated bytes. */
export const noise = (bytes: number, seed: number | string): Buffer =>
  createCipheriv('aes-256-ctr', hash('sha256', `${seed}`, 'buffer'), Buffer.alloc(16)).update(
    Buffer.alloc(bytes),
  )
