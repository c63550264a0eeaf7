/**
 * Refunds as a workflow: reserve the order's money, wait for an operator, and pay. If the operator declines or does not
 * answer in time, the reservation is compensated. While it waits, a refund is only a stored run, and survives restarts.
 */
import { type HoldfastNode, isHoldfastError, refuse } from 'holdfast'
import { type WorkflowSummary, workflow } from 'holdfast/jobs'
import { client, type Handlers } from 'holdfast/services'
import {
  account,
  approvalMaxMs,
  RefundDecision,
  RefundRequest,
  type RefundView,
  type refunds,
} from '../shared/contracts.ts'
import type { Retention } from '../shared/retention.ts'
import { callOptions, type ShopContext } from '../shared/shop-node.ts'

/** The account service comes back after a crash, so the steps wait for it. */
const patient = { attemptsMax: 1_000, backoff: { baseMs: 100, capMs: 5_000 } } as const
const listedMax = 10

export function refundHandlers(
  node: HoldfastNode,
  approvalMs: number,
  retention: Retention,
): Handlers<(typeof refunds)['procedures']> {
  const accounts = client(node, account, callOptions)
  const signals = { decided: RefundDecision }
  const options = { schema: RefundRequest, signals, ttlMs: 4_000, ...retention }

  const refund = workflow(node, 'refund', options, async ({ orderId }, flow) => {
    const { id } = flow
    const cents = await flow.step(
      'reserve',
      async () =>
        (await accounts.reserveRefund({ id, orderId })) ??
        refuse('the order is not paid, or has another refund'),
      { ...patient, compensate: () => accounts.cancelRefund({ id }) },
    )
    flow.progress(cents)
    const decision = await flow.waitForSignal('decided', { timeoutMs: approvalMs })
    if (decision === undefined) return refuse('no operator decided in time')
    if (!decision.approved) return refuse('declined by an operator')
    // The customer can spend the money at once, so this step cannot be undone.
    await flow.step('pay', () => accounts.payRefund({ id }), { ...patient, pivot: true })
    return cents
  })

  return {
    async request({ refundId, orderId }) {
      await refund.begin({ orderId }, { id: refundId })
      return { refundId }
    },
    async read({ refundId }) {
      const run = await refund.find(refundId)
      return run === undefined ? null : viewOf(run)
    },
    async decide({ refundId, approved }) {
      try {
        // All decisions have one id, so the first wins.
        await refund.signal(refundId, 'decided', { approved }, { id: 'decision' })
      } catch (error) {
        const isDecided =
          isHoldfastError(error) && ['not-running', 'id-reused'].includes(error.code)
        if (!isDecided) throw error
      }
      const run = await refund.find(refundId)
      return run === undefined ? null : viewOf(run)
    },
    async pending() {
      const views: RefundView[] = []
      for await (const run of refund.list({ status: 'running', order: 'oldest', limit: listedMax }))
        views.push(viewOf(run))
      return views
    },
  }
}

function viewOf(run: WorkflowSummary<RefundRequest, number>): RefundView {
  const { id: refundId, input, status, progress, error } = run
  const view = { refundId, ...input, ...(typeof progress === 'number' && { cents: progress }) }
  if (status === 'completed') return { ...view, status: 'paid' }
  if (status !== 'failed' && status !== 'cancelled') return { ...view, status: 'pending' }
  return { ...view, status: 'rejected', reason: error?.message ?? status }
}

export function approvalMsOf({ SHOP_APPROVAL_MS: asked }: ShopContext['environment'] = {}): number {
  const approvalMs = Number(asked ?? approvalMaxMs)
  if (Number.isInteger(approvalMs) && approvalMs >= 1 && approvalMs <= approvalMaxMs)
    return approvalMs
  throw new Error(`SHOP_APPROVAL_MS is "${asked}"; expected 1 to ${approvalMaxMs}`)
}
