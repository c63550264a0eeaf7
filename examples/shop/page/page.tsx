/** The shop's page: a panel for each thing that the shop does, and the invariants that judge them. */

import { render } from 'preact'
import { Revenue, SalesReport, Segments } from './analytics.tsx'
import { Incidents } from './incidents.tsx'
import { Export, Refunds } from './office.tsx'
import { Actions, OrderLink, Panel, Table } from './parts.tsx'
import { Photos } from './photos.tsx'
import { ask, audit, overview } from './requests.ts'
import { Search } from './search.tsx'
import { Checkout, crowdOrders, GiftCards, isCrowded, order, sentenceOf } from './storefront.tsx'

function Supplier() {
  const buy = () => order('u1', 'sku-006').then(sentenceOf)
  return (
    <Panel title="Supplier" by={['webhooks', 'webhooks']}>
      <p>A supplier ships the candles, and gets a signed webhook for each sale.</p>
      <Actions
        actions={{
          'Buy a candle': buy,
          'Buy while the supplier fails': () => ask('admin/supplier/failure', {}).then(buy),
        }}
      />
      <Table
        head={['Order', 'Candles', 'Attempts', 'Webhook']}
        rows={overview.value.answer?.shipments.map(
          ({ orderId, candles, attempts = 0, status = '', answer }) => [
            <OrderLink key={orderId} id={orderId} />,
            candles,
            attempts,
            answer ? `${status} (${answer})` : status,
          ],
        )}
      />
    </Panel>
  )
}

function Release() {
  const release = overview.value.answer?.release
  const deploy = (broken: boolean) => async (): Promise<string> => {
    await ask('admin/releases', { broken })
    isCrowded.value = true
    return ''
  }
  return (
    <Panel title="Releases" by={['canary', 'releases']}>
      <p>
        A new inventory gets 25, 50, then 100 % of the customers, and loses them if it fails. It is
        judged by its calls, so a deploy also sends customers.
      </p>
      <Actions
        actions={{ 'Deploy a good one': deploy(false), 'Deploy a broken one': deploy(true) }}
      />
      {release && <b>The inventory runs {release.present}.</b>}
      {release?.canary && (
        <b>
          {release.canary} has {release.share ?? 'none'} of the customers.
        </b>
      )}
      {release?.last && <p>{release.last}.</p>}
    </Panel>
  )
}

function Invariants() {
  return (
    <Panel title="Invariants" by={['kill a process', 'processes']}>
      <div>
        {audit.value.answer?.checks.map(({ name, ok, detail }) => (
          <details key={name} class={ok ? '' : 'bad'}>
            <summary>
              <b>{ok ? 'Holds' : 'Broken'}:</b> {name.replaceAll('-', ' ')}
            </summary>
            <p>{detail}</p>
          </details>
        ))}
      </div>
    </Panel>
  )
}

function Header() {
  return (
    <header>
      <h1>The shop</h1>
      {(overview.value.isStale || audit.value.isStale) && (
        <span class="bad" role="alert">
          A service does not answer, so some figures are old.
        </span>
      )}
      {crowdOrders.value > 0 && <p>Orders confirmed: {crowdOrders}</p>}
      <button
        type="button"
        class="main"
        onClick={() => {
          isCrowded.value = !isCrowded.value
        }}
      >
        {isCrowded.value ? 'Stop the customers' : 'Send customers'}
      </button>
      <a href="/" target="console">
        Open the console
      </a>
    </header>
  )
}

render(
  <>
    <Header />
    <main>
      <Checkout />
      <Refunds />
      <Export />
      <Incidents />
      <GiftCards />
      <Revenue />
      <Supplier />
      <SalesReport />
      <Segments />
      <Photos />
      <Release />
      <Invariants />
      <Search />
    </main>
  </>,
  document.body,
)
