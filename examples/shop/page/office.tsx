/** The panels of the workflow and the job: refunds that wait for an operator, and an export with progress. */
import { useState } from 'preact/hooks'
import type { ExportView } from '../office/contract.ts'
import type { RefundView } from '../shared/contracts.ts'
import { Actions, money, OrderLink, Panel, Table } from './parts.tsx'
import { ask, askOnce, pause, pendingRefunds } from './requests.ts'
import { order, sentenceOf } from './storefront.tsx'

async function requestRefund(): Promise<string> {
  const { orderId, ...end } = await order('u1', 'sku-002')
  if (end.status !== 'confirmed') return sentenceOf(end)
  await askOnce('refunds', { orderId })
  return 'Requested.'
}

const decide = (approved: boolean) => async (): Promise<string> => {
  const [oldest] = await ask<RefundView[]>('admin/refunds')
  if (oldest === undefined) return 'No refund is waiting.'
  let refund = await ask<RefundView>(`admin/refunds/${oldest.refundId}/decision`, { approved })
  while (refund.status === 'pending') {
    await pause(200)
    refund = await ask(`refunds/${oldest.refundId}`)
  }
  return refund.status === 'paid'
    ? `Paid ${money(refund.cents ?? 0)}.`
    : `Rejected: ${refund.reason}.`
}

export function Refunds() {
  return (
    <Panel title="Refunds" by={['workflow', 'workflows']}>
      <p>
        A refund reserves the money and waits up to three days for your decision. Kill the office in
        the meantime, and it still waits.
      </p>
      <Actions
        actions={{
          'Buy and ask for a refund': requestRefund,
          'Approve the first': decide(true),
          'Decline the first': decide(false),
        }}
      />
      <Table
        head={['Order', 'Reserved']}
        rows={pendingRefunds.value.answer?.map(({ orderId, cents }) => [
          <OrderLink key={orderId} id={orderId} />,
          cents === undefined ? '' : money(cents),
        ])}
      />
    </Panel>
  )
}

export function Export() {
  const [view, setView] = useState<ExportView>()
  async function run(): Promise<string> {
    const { id } = await askOnce<{ id: string }>('admin/exports', {})
    for (; ; await pause(200)) {
      const found = await ask<ExportView>(`admin/exports/${id}`)
      setView(found)
      if (found.status === 'completed') return `Orders exported: ${found.rows}.`
      if (found.status === 'failed' || found.status === 'cancelled')
        throw new Error(found.reason ?? found.status)
    }
  }
  const isDone = view?.status === 'completed'
  return (
    <Panel title="Export" by={['job', 'jobs']}>
      <p>A job writes the confirmed orders to a CSV file, and this page follows its progress.</p>
      <Actions actions={{ 'Export the orders': run }} />
      {view && (
        <div class="row">
          <progress
            aria-label="Exported"
            value={isDone ? 1 : (view.rows ?? 0) / (view.total || 1)}
          />
          {isDone && <a href={`/api/admin/exports/${view.id}/orders.csv`}>Download</a>}
        </div>
      )}
    </Panel>
  )
}
