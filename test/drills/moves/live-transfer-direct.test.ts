/** The contract and every fault of a live move once more, with the memory in QEMU's own stream. That needs QEMU 9 or later. */
import { contract } from '../../contracts/guest-transfer.ts'
import { useQemu10 } from '../../guest/qemu-10.ts'

// Before the pairs look for QEMU.
useQemu10()
const { openPair, pairs } = await import('../../node/drivers/qemu/transfer-pair.ts')
pairs.isDirect = true
await import('./live-transfer.test.ts')
await import('./held-guest.test.ts')
contract('QEMU with its own stream', openPair, false)
