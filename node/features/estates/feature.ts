/**
 * Brings back what a lost host had besides its VMs' disks. The mesh's log keeps it (node/state/estates.ts), so it needs
 * neither a repository nor the owner's key.
 *
 *   escrow.ts      which other sites may have a site's secrets
 *   will.ts        what a host records while it runs, and how its heir gets the keys for laptops
 *   stand-ins.ts   the ports that another site opens until the VMs are home again (stand-in-closing.ts)
 *
 * node/toolkit/assets.ts finds what cannot follow.
 */
import type { Feature } from '../../toolkit/feature.ts'
import type { Context } from './context.ts'
import { ESCROW } from './escrow.ts'
import { STAND_INS } from './stand-in-closing.ts'
import { INHERITANCE, WILL } from './will.ts'

export const FEATURE = {
  handlers: { ...ESCROW },
  loops: [WILL, INHERITANCE, STAND_INS],
} satisfies Feature<Context>
