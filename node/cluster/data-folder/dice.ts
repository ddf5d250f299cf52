/** Random numbers and secrets from the operating system, for a real peer and for commands on its data folder. */
import { randomBytes, randomInt } from 'node:crypto'
import type { Dice } from '../../../protocols/clock.ts'
import { hashSecret } from '../../../protocols/join/token.ts'

export const dice: Dice = () => randomInt(2 ** 32) / 2 ** 32

/** Makes the secrets of join tokens, and the hashes that are stored of them. */
export const secrets = {
  make: (): Uint8Array => randomBytes(32),
  hash: hashSecret,
}
