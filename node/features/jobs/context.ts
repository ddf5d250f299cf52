/** Defines the parts of the peer that this feature can use. The feature may import only the features named here. */
import type { HandlersOf } from '../../toolkit/context.ts'
import type { Context as OfBackups } from '../backups/context.ts'
import type { Context as OfImages } from '../images/context.ts'
import type { Context as OfMesh } from '../mesh/context.ts'
import type { Context as OfMoves } from '../moves/context.ts'
import type { Context as OfQueue } from '../queue/context.ts'
import type { Context as OfSleep } from '../sleep/context.ts'

export type Context = OfBackups & OfImages & OfMesh & OfMoves & OfQueue & OfSleep
export type Handlers = HandlersOf<Context>
