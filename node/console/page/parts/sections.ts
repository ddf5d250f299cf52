/** The pages that the navigation and the search list, by the first part of their route. */
import { Archive, Disc, Layers, LayoutDashboard, List, Monitor, Network, Shield } from 'lucide-preact'

export const SECTIONS = [
  { path: '', title: 'Overview', Icon: LayoutDashboard },
  { path: 'vms', title: 'VMs', Icon: Monitor },
  { path: 'protection', title: 'Protection', Icon: Shield },
  { path: 'backups', title: 'Backups', Icon: Archive },
  { path: 'images', title: 'Images and volumes', Icon: Disc },
  { path: 'networks', title: 'Networks', Icon: Network },
  { path: 'fleets', title: 'Fleets', Icon: Layers },
  { path: 'jobs', title: 'Jobs and events', Icon: List },
] as const
