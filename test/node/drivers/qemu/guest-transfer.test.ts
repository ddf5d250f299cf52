import { contract } from '../../../contracts/guest-transfer.ts'
import { openPair } from './transfer-pair.ts'

contract('QEMU', openPair)
