/**
 * The parts of a site's set-up, in the order in which they come back. A feature with replicated state adds a row here,
 * and so is backed up and restored. The key of a row is stored in backups, and never changes.
 */
import type { Part } from './part.ts'
import { OPERATORS, PROJECTS } from './parts/access.ts'
import { FLEETS } from './parts/fleets.ts'
import { IMAGES } from './parts/images.ts'
import { INGRESS, NETWORKS } from './parts/networks.ts'
import { PINGS, POLICY, PROTECTION, SHARING } from './parts/rules.ts'
import { VOLUMES } from './parts/volumes.ts'

export const PARTS: Readonly<Record<string, Part>> = {
  projects: PROJECTS,
  networks: NETWORKS,
  protection: PROTECTION,
  sharing: SHARING,
  images: IMAGES,
  volumes: VOLUMES,
  ingress: INGRESS,
  policy: POLICY,
  pings: PINGS,
  fleets: FLEETS,
  operators: OPERATORS,
}
