/** The handlers of all rows of node/rpc/operations.ts and peer-questions.ts. Each subject's file has a table of its own. */
import { BACKUP_CREATION } from './backups/create.ts'
import { SIGNER_HANDLERS } from './signers/signers.ts'
import { BACKUP_DRILL } from './backups/drill.ts'
import { BACKUP_RESTORE } from './backups/restore.ts'
import { BACKUP_SCHEDULE } from './backups/schedule.ts'
import { BACKUP_UPKEEP } from './backups/upkeep.ts'
import { MOVE_COSTS } from './balance/costs.ts'
import { POLICY } from './balance/policy.ts'
import { REBALANCE } from './balance/rebalance.ts'
import { POLICY_TEST } from './balance/replay.ts'
import type { Handlers } from './context.ts'
import { CUTS } from './cuts.ts'
import { JOURNALS } from './events/journal-checks.ts'
import { EVENT_LIST } from './events/list.ts'
import { EVENT_NEWS } from './events/since.ts'
import { HISTORY } from './history.ts'
import { IMAGE_CATALOG } from './images/catalog.ts'
import { IMAGE_JOBS } from './images/image-jobs.ts'
import { IMAGE_IMPORT } from './images/import.ts'
import { KEPT_COPIES } from './images/kept-commands.ts'
import { IMAGE_LOCATIONS } from './images/locations.ts'
import { IMAGE_NAMES } from './images/names.ts'
import { IMAGE_PINS } from './images/pin.ts'
import { IMAGE_PRUNING } from './images/prune.ts'
import { IMAGE_PUBLISHING } from './images/publish.ts'
import { PULL_PLAN } from './images/pull-plan.ts'
import { IMAGE_PULL } from './images/pull.ts'
import { JOB_LIST } from './jobs/list.ts'
import { JOB_PLANS } from './jobs/plans.ts'
import { ONE_JOB } from './jobs/show-and-cancel.ts'
import { LOAD } from './load.ts'
import { DESTINATION_CHECKS } from './moves/destination-checks.ts'
import { MOVE_COST } from './moves/forecast.ts'
import { GUEST_CHECKS } from './moves/guest-checks.ts'
import { MOVES } from './moves/move.ts'
import { RECORDED_MOVES } from './moves/recorded-moves.ts'
import { DIAL_BACKS } from './peers/dial-back.ts'
import { DRAIN_AND_REMOVE } from './peers/drain-and-remove.ts'
import { JOIN_TOKENS } from './peers/join-tokens.ts'
import { OPERATORS } from './peers/operators.ts'
import { SITE_OVERDRAFT } from './peers/overdraw.ts'
import { SITE_REMOVAL } from './peers/remove-site.ts'
import { SITE_WITNESS } from './peers/site-witness.ts'
import { VIEWER_TOKENS } from './peers/viewer-tokens.ts'
import { POINT_CATALOG } from './points/catalog.ts'
import { POINT_FILES } from './points/files.ts'
import { COPY } from './points/copy.ts'
import { SITE_RECOVERY } from './lost-site/recover.ts'
import { FLEET_PUBLISHING } from './fleets/publish.ts'
import { ROLLOUT_HANDLERS } from './fleets/rollouts.ts'
import { REMAINS } from './lost-site/remains.ts'
import { FAILOVER_PLAN } from './points/failover-plan.ts'
import { FAILOVER } from './points/failover.ts'
import { REPLICAS } from './points/replicas.ts'
import { RESTORE } from './points/restore.ts'
import { POINT_ROOM } from './points/room.ts'
import { SITE_RULE } from './points/site-rule.ts'
import { SNAPSHOTS } from './points/snapshots.ts'
import { RAFT } from './raft-handlers.ts'
import { ROUND_TRIPS } from './round-trips.ts'
import { LINKS } from './show-links.ts'
import { STATUS } from './show-problems.ts'
import { VIEWS } from './show.ts'
import { CAPACITY } from './sites/capacity.ts'
import { DRAINED } from './sites/drained.ts'
import { OFFERS } from './sites/offers.ts'
import { PRICES } from './sites/prices.ts'
import { ALERT_TEST } from './test-alert.ts'
import { GUEST_ACCESS } from './vms/access.ts'
import { VM_LIST } from './vms/all-vms.ts'
import { VM_CHANGES } from './vms/changes.ts'
import { VM_CREATION } from './vms/creation.ts'
import { VM_DELETION } from './vms/deletion.ts'
import { HOST_ABILITIES } from './vms/host-abilities.ts'
import { PLACEMENT_QUOTA } from './vms/placement-quota.ts'
import { VM_POWER } from './vms/power.ts'
import { VM_SEARCH } from './vms/resolver.ts'
import { VM_DETAIL } from './vms/show.ts'
import { USER_DATA } from './vms/user-data.ts'
import { VM_EXPORT } from './vms/export.ts'
import { VM_PLUG } from './vms/plug.ts'
import { STANDBY } from './pairs/standby.ts'
import { SLEEP_ORDERS } from './sleep/orders.ts'
import { EXPLANATIONS } from './placement/explain.ts'
import { HOST_LABELS } from './placement/labels.ts'
import { TUNNEL_HANDLERS } from './networks/tunnels.ts'
import { NETWORK_CHANGES } from './networks/changes.ts'
import { NETWORK_CHECK } from './networks/check.ts'
import { ENTRY_HOSTS } from './networks/entry-hosts.ts'
import { NETWORK_PROBES } from './networks/probes.ts'
import { NETWORK_RULES } from './networks/rules.ts'
import { NETWORK_DETAIL } from './networks/show.ts'
import { NETWORK_WAYS } from './networks/ways.ts'
import { NETWORK_HANDLERS } from './networks/networks.ts'
import { PROJECT_HANDLERS } from './projects/projects.ts'
import { FLEET_HOST_WORK } from './fleets/host-work.ts'
import { FLEET_ORDERS } from './fleets/site-orders.ts'
import { USAGE } from './projects/usage.ts'
import { VM_SECRETS } from './vms/secrets.ts'
import { QUEUE_ORDERS } from './queue/orders.ts'
import { LAST_SEEN } from './queue/last-seen.ts'
import { VOLUME_HANDLERS } from './volumes/volumes.ts'
import { DEVICE_HANDLERS } from './placement/devices.ts'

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
