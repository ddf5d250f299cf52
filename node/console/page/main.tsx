/** Starts the console in the browser, and chooses the page for the route. */
import { type FunctionComponent, render } from 'preact'
import { useErrorBoundary, useLayoutEffect } from 'preact/hooks'
import { clock } from '../../base/phrases.ts'
import { BackupsPage } from './pages/backups.tsx'
import { CreatePage } from './pages/create.tsx'
import { FleetsPage } from './pages/fleets.tsx'
import { HostPage } from './pages/host.tsx'
import { ImagesPage } from './pages/images.tsx'
import { JobsPage } from './pages/jobs.tsx'
import { NetworksPage } from './pages/networks.tsx'
import { OverviewPage } from './pages/overview.tsx'
import { SitePage } from './pages/site.tsx'
import { VmPage } from './pages/vm/page.tsx'
import { ProtectionPage, VmsPage } from './pages/vms.tsx'
import { opened } from './parts/actions.tsx'
import { ActionDialog } from './parts/dialog.tsx'
import { Heading, isRailOpen, Notice } from './parts/layout.tsx'
import { Rail } from './parts/rail.tsx'
import { isSearching, SearchDialog } from './parts/search.tsx'
import { TaskBar } from './parts/task-bar.tsx'
import { isReady, isSilent, listen, loadSetup, mesh, setupError } from './state/mesh.ts'
import { route } from './state/route.ts'
import { watchTask } from './state/runs.ts'

const PAGES = new Map<string | undefined, FunctionComponent>(
  Object.entries({
    vms: VmsPage,
    vm: VmPage,
    create: CreatePage,
    site: SitePage,
    host: HostPage,
    protection: ProtectionPage,
    backups: BackupsPage,
    images: ImagesPage,
    networks: NetworksPage,
    fleets: FleetsPage,
    jobs: JobsPage,
  }),
)

const focusPage = (): void => document.querySelector('main')?.focus()

function App() {
  if (!isReady.value) return <main>{setupError.value || 'Waiting for the peer…'}</main>
  // The tabs of a VM are one page, so that its console stays open.
  const pageKey = route.value.slice(0, route.value[0] === 'vm' ? 2 : undefined).join('/')
  return (
    <>
      <button class="button skip" onClick={focusPage}>
        Skip to the page
      </button>
      <Rail />
      <Main key={pageKey} />
      <TaskBar />
      {isSearching.value && <SearchDialog />}
      {opened.value && <ActionDialog key={opened.value} offer={opened.value} />}
    </>
  )
}

function Main() {
  const Page = PAGES.get(route.value[0]) ?? OverviewPage
  const [error] = useErrorBoundary((thrown) => reportError(thrown)) as [Error | undefined, unknown]
  useLayoutEffect(focusPage, [])
  return (
    <main class="stack" tabIndex={0}>
      {isSilent.value && (
        <div role="alert">
          <Notice tone="bad">
            <b>What you see is from {clock(mesh().asOf, true)}.</b> Either godwit ui has ended, or{' '}
            {mesh().peer} does not answer. The page keeps trying.
          </Notice>
        </div>
      )}
      {error ? (
        <Heading title="This page cannot be shown" above={`A bug of the console: ${error.message}`} />
      ) : (
        <Page />
      )}
    </main>
  )
}

addEventListener('keydown', (event) => {
  if (event.key === 'Escape') isRailOpen.value = false
  if (event.key !== 'k' || !(event.ctrlKey || event.metaKey) || event.defaultPrevented) return
  event.preventDefault()
  isSearching.value = true
})
addEventListener('hashchange', () => (isRailOpen.value = false))
listen()
render(<App />, document.getElementById('app') as HTMLElement)
for (const id of (await loadSetup()).taskIds) watchTask(id)
