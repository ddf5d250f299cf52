/** The handlers of all rows of node/rpc/operations.ts and peer-questions.ts. Each subject's file has a table of its own. */
import { BACKUP_CREATION } from '../features/backups/create.ts'
import { SIGNER_HANDLERS } from '../features/mesh/signers.ts'
import { BACKUP_DRILL } from '../features/backups/drill.ts'
import { BACKUP_RESTORE } from '../features/backups/restore.ts'
import { BACKUP_SCHEDULE } from '../features/backups/schedule.ts'
import { BACKUP_UPKEEP } from '../features/backups/upkeep.ts'
import { MOVE_COSTS } from '../features/moves/costs.ts'
import { POLICY } from '../features/balance/policy.ts'
import { REBALANCE } from '../features/balance/rebalance.ts'
import { POLICY_TEST } from '../features/balance/replay.ts'
import type { Handlers } from '../toolkit/context.ts'
import { CUTS } from '../features/mesh/cuts.ts'
import { JOURNALS } from '../features/monitoring/events/journal-checks.ts'
import { EVENT_LIST } from '../features/monitoring/events/list.ts'
import { EVENT_NEWS } from '../features/monitoring/events/since.ts'
import { HISTORY } from '../features/monitoring/history.ts'
import { IMAGE_CATALOG } from '../features/images/catalog.ts'
import { IMAGE_JOBS } from '../features/images/image-jobs.ts'
import { IMAGE_IMPORT } from '../features/images/import.ts'
import { KEPT_COPIES } from '../features/images/kept-commands.ts'
import { IMAGE_LOCATIONS } from '../features/images/locations.ts'
import { IMAGE_NAMES } from '../features/images/names.ts'
import { IMAGE_PINS } from '../features/images/pin.ts'
import { IMAGE_PRUNING } from '../features/images/prune.ts'
import { IMAGE_PUBLISHING } from '../features/images/publish.ts'
import { PULL_PLAN } from '../features/images/pull-plan.ts'
import { IMAGE_PULL } from '../features/images/pull.ts'
import { JOB_LIST } from '../features/jobs/list.ts'
import { JOB_PLANS } from '../features/moves/plans/plans.ts'
import { ONE_JOB } from '../features/jobs/show-and-cancel.ts'
import { LOAD } from '../features/monitoring/load.ts'
import { DESTINATION_CHECKS } from '../features/moves/destination-checks.ts'
import { MOVE_COST } from '../features/moves/forecast.ts'
import { GUEST_CHECKS } from '../features/moves/guest-checks.ts'
import { MOVES } from '../features/moves/move.ts'
import { RECORDED_MOVES } from '../features/moves/recorded-moves.ts'
import { DIAL_BACKS } from '../features/mesh/dial-back.ts'
import { DRAIN_AND_REMOVE } from '../features/hosts/drain-and-remove.ts'
import { JOIN_TOKENS } from '../features/mesh/join-tokens.ts'
import { OPERATORS } from '../features/mesh/operators.ts'
import { SITE_OVERDRAFT } from '../features/mesh/overdraw.ts'
import { SITE_REMOVAL } from '../features/hosts/remove-site.ts'
import { SITE_WITNESS } from '../features/mesh/site-witness.ts'
import { VIEWER_TOKENS } from '../features/mesh/viewer-tokens.ts'
import { POINT_CATALOG } from '../features/points/catalog.ts'
import { POINT_FILES } from '../features/points/files.ts'
import { COPY } from '../features/points/copy.ts'
import { SITE_RECOVERY } from '../features/failover/lost-site/recover.ts'
import { FLEET_PUBLISHING } from '../features/fleets/publish.ts'
import { ROLLOUT_HANDLERS } from '../features/fleets/rollouts.ts'
import { REMAINS } from '../features/failover/lost-site/remains.ts'
import { FAILOVER_PLAN } from '../features/failover/failover-plan.ts'
import { FAILOVER } from '../features/failover/failover.ts'
import { REPLICAS } from '../features/points/replicas.ts'
import { RESTORE } from '../features/points/restore.ts'
import { POINT_ROOM } from '../features/points/room.ts'
import { SITE_RULE } from '../features/points/site-rule.ts'
import { SNAPSHOTS } from '../features/points/snapshots.ts'
import { RAFT } from '../features/mesh/raft-handlers.ts'
import { ROUND_TRIPS } from '../features/mesh/round-trips.ts'
import { LINKS } from '../features/mesh/show-links.ts'
import { STATUS } from '../features/monitoring/show-problems.ts'
import { VIEWS } from '../features/mesh/show.ts'
import { CAPACITY } from '../features/monitoring/capacity.ts'
import { DRAINED } from '../features/placement/drained.ts'
import { OFFERS } from '../features/placement/offers.ts'
import { PRICES } from '../features/moves/prices.ts'
import { ALERT_TEST } from '../features/monitoring/test-alert.ts'
import { GUEST_ACCESS } from '../features/vms/access.ts'
import { VM_LIST } from '../features/vms/all-vms.ts'
import { VM_CHANGES } from '../features/vms/changes.ts'
import { VM_CREATION } from '../features/vms/creation.ts'
import { VM_DELETION } from '../features/vms/deletion.ts'
import { HOST_ABILITIES } from '../features/placement/host-abilities.ts'
import { PLACEMENT_QUOTA } from '../features/placement/placement-quota.ts'
import { VM_POWER } from '../features/vms/power.ts'
import { VM_SEARCH } from '../toolkit/resolver.ts'
import { VM_DETAIL } from '../features/vms/show.ts'
import { USER_DATA } from '../features/vms/user-data.ts'
import { VM_EXPORT } from '../features/points/export.ts'
import { VM_PLUG } from '../features/vms/plug.ts'
import { STANDBY } from '../features/failover/standby.ts'
import { SLEEP_ORDERS } from '../features/sleep/orders.ts'
import { EXPLANATIONS } from '../features/vms/explain.ts'
import { HOST_LABELS } from '../features/placement/labels.ts'
import { TUNNEL_HANDLERS } from '../features/networks/tunnels.ts'
import { NETWORK_CHANGES } from '../features/networks/changes.ts'
import { NETWORK_CHECK } from '../features/networks/check.ts'
import { ENTRY_HOSTS } from '../features/networks/entry-hosts.ts'
import { NETWORK_PROBES } from '../features/networks/probes.ts'
import { NETWORK_RULES } from '../features/networks/rules.ts'
import { NETWORK_DETAIL } from '../features/networks/show.ts'
import { NETWORK_WAYS } from '../features/networks/ways.ts'
import { NETWORK_HANDLERS } from '../features/networks/networks.ts'
import { PROJECT_HANDLERS } from '../features/projects/projects.ts'
import { FLEET_HOST_WORK } from '../features/fleets/host-work.ts'
import { FLEET_ORDERS } from '../features/fleets/site-orders.ts'
import { USAGE } from '../features/projects/usage.ts'
import { VM_SECRETS } from '../features/vms/secrets.ts'
import { QUEUE_ORDERS } from '../features/queue/orders.ts'
import { LAST_SEEN } from '../features/queue/last-seen.ts'
import { VOLUME_HANDLERS } from '../features/volumes/volumes.ts'
import { DEVICE_HANDLERS } from '../features/placement/devices.ts'

export const HANDLERS: Required<Handlers> = {
  ...BACKUP_CREATION,
  ...BACKUP_DRILL,
  ...BACKUP_RESTORE,
  ...BACKUP_SCHEDULE,
  ...BACKUP_UPKEEP,
  ...MOVE_COSTS,
  ...POLICY,
  ...REBALANCE,
  ...POLICY_TEST,
  ...CUTS,
  ...JOURNALS,
  ...EVENT_LIST,
  ...EVENT_NEWS,
  ...ROLLOUT_HANDLERS,
  ...FLEET_PUBLISHING,
  ...HISTORY,
  ...IMAGE_CATALOG,
  ...IMAGE_JOBS,
  ...IMAGE_IMPORT,
  ...KEPT_COPIES,
  ...IMAGE_LOCATIONS,
  ...IMAGE_NAMES,
  ...IMAGE_PINS,
  ...IMAGE_PRUNING,
  ...IMAGE_PUBLISHING,
  ...PULL_PLAN,
  ...IMAGE_PULL,
  ...JOB_LIST,
  ...JOB_PLANS,
  ...ONE_JOB,
  ...LAST_SEEN,
  ...QUEUE_ORDERS,
  ...LOAD,
  ...DESTINATION_CHECKS,
  ...MOVE_COST,
  ...GUEST_CHECKS,
  ...MOVES,
  ...RECORDED_MOVES,
  ...DIAL_BACKS,
  ...DRAIN_AND_REMOVE,
  ...JOIN_TOKENS,
  ...OPERATORS,
  ...SIGNER_HANDLERS,
  ...PROJECT_HANDLERS,
  ...VOLUME_HANDLERS,
  ...TUNNEL_HANDLERS,
  ...DEVICE_HANDLERS,
  ...FLEET_HOST_WORK,
  ...FLEET_ORDERS,
  ...NETWORK_CHANGES,
  ...NETWORK_CHECK,
  ...ENTRY_HOSTS,
  ...NETWORK_PROBES,
  ...NETWORK_RULES,
  ...NETWORK_DETAIL,
  ...NETWORK_WAYS,
  ...NETWORK_HANDLERS,
  ...SITE_OVERDRAFT,
  ...SITE_REMOVAL,
  ...SITE_WITNESS,
  ...SLEEP_ORDERS,
  ...VIEWER_TOKENS,
  ...POINT_CATALOG,
  ...POINT_FILES,
  ...COPY,
  ...FAILOVER,
  ...FAILOVER_PLAN,
  ...SITE_RECOVERY,
  ...REMAINS,
  ...REPLICAS,
  ...STANDBY,
  ...VM_EXPORT,
  ...VM_PLUG,
  ...RESTORE,
  ...POINT_ROOM,
  ...SITE_RULE,
  ...SNAPSHOTS,
  ...RAFT,
  ...ROUND_TRIPS,
  ...LINKS,
  ...STATUS,
  ...VIEWS,
  ...CAPACITY,
  ...DRAINED,
  ...OFFERS,
  ...PRICES,
  ...ALERT_TEST,
  ...GUEST_ACCESS,
  ...VM_LIST,
  ...VM_CHANGES,
  ...VM_CREATION,
  ...VM_DELETION,
  ...HOST_ABILITIES,
  ...PLACEMENT_QUOTA,
  ...EXPLANATIONS,
  ...HOST_LABELS,
  ...VM_POWER,
  ...VM_SEARCH,
  ...VM_DETAIL,
  ...USAGE,
  ...USER_DATA,
  ...VM_SECRETS,
}
