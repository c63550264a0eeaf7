/**
 * What the services ask of each other. Every procedure that changes something names the order it
 * belongs to and may be called again: that makes a retry after a lost answer safe.
 */
import { procedure, service } from 'holdfast/services'
import type { BranchCall, BranchResponse } from 'holdfast/transactions'
import { z } from 'zod'

const orderId = z.string().min(1).max(100)
const cents = z.number().int().min(0).max(1_000_000_000)
/**
 * 1 to 100 characters without control characters and halves of surrogate pairs: what is accepted here
 * must be storable by everyone it passes on the way.
 */
export const name: z.ZodString = z
  .string()
  .regex(/^[^\p{C}]{1,100}$/u, 'expected 1 to 100 printable characters')

export const Items = z
  .array(z.object({ sku: name, quantity: z.number().int().min(1).max(10_000) }))
  .min(1)
  .max(20)

export const OrderRequest = z.object({ userId: name, items: Items })
export type OrderRequest = z.infer<typeof OrderRequest>
export const PlacedOrder = OrderRequest.extend({ orderId })
export type PlacedOrder = z.infer<typeof PlacedOrder>

/** One service's part of a saga or TCC, with all its phases. The `branch` that serves it validates the input. */
const branchOf = <Input>() => procedure<BranchCall<Input>, BranchResponse>({ idempotent: true })

const Count = z.number().int()
const StockLevel = z.object({ sku: name, available: Count, reserved: Count, sold: Count })

export const inventory = service('inventory', {
  version: 1,
  procedures: {
    reserve: branchOf<PlacedOrder>(),
    sell: procedure({ input: z.object({ orderId }), output: z.null(), idempotent: true }),
    level: procedure({
      input: z.object({ sku: name }),
      output: StockLevel.nullable(),
      idempotent: true,
    }),
    restock: procedure({
      input: z.object({
        requestId: name,
        sku: name,
        quantity: z.number().int().min(1).max(1_000_000),
      }),
      output: StockLevel,
      idempotent: true,
    }),
  },
})

/** One side of a transfer between an account and a gift card: `cents` come to the wallet, or leave it if negative. */
export const Leg = z.object({ wallet: name, cents: Count })
export type Leg = z.infer<typeof Leg>

export const Payment = z.object({ orderId, userId: name, amountCents: cents })
export type Payment = z.infer<typeof Payment>

const Balance = z.object({ userId: name, balanceCents: Count, heldCents: Count })

export const account = service('account', {
  version: 1,
  procedures: {
    transfer: branchOf<Leg>(),
    hold: branchOf<Payment>(),
    capture: procedure({ input: z.object({ orderId }), output: z.null(), idempotent: true }),
    /** Gives the reserved cents, or `null` if the order is not paid or has another refund. */
    reserveRefund: procedure({
      input: z.object({ id: name, orderId }),
      output: cents.nullable(),
      idempotent: true,
    }),
    cancelRefund: procedure({ input: z.object({ id: name }), output: z.null(), idempotent: true }),
    payRefund: procedure({ input: z.object({ id: name }), output: z.null(), idempotent: true }),
    balance: procedure({
      input: z.object({ userId: name }),
      output: Balance.nullable(),
      idempotent: true,
    }),
    deposit: procedure({
      input: z.object({ requestId: name, userId: name, amountCents: cents }),
      output: Balance,
      idempotent: true,
    }),
  },
})

export const payment = service('payment', {
  version: 1,
  procedures: {
    transfer: branchOf<Leg>(),
    authorize: branchOf<Payment>(),
    capture: procedure({
      input: Payment.extend({ items: Items }),
      output: z.null(),
      idempotent: true,
    }),
  },
})

const Step = z.object({
  name: z.string(),
  state: z.string(),
  attempts: z.number().int(),
})

export const OrderView = z.object({
  orderId,
  status: z.enum(['pending', 'confirmed', 'rejected']),
  reason: z.string().optional(),
  steps: z.array(Step),
})
export type OrderView = z.infer<typeof OrderView>

/** The longest that a customer may wait for the end of an order in one call. */
export const waitMaxMs = 10_000
const waitMs = z.number().int().min(0).max(waitMaxMs)

const OrderEnd = z.object({
  status: z.enum(['confirmed', 'rejected']),
  reason: z.string().optional(),
})
export type OrderEnd = z.infer<typeof OrderEnd>

export const order = service('order', {
  version: 1,
  procedures: {
    /**
     * `full`: nothing happened; ask again later. An id that came with another order is `id-reused`. The end is there if
     * the order has ended within `waitMs`.
     */
    place: procedure({
      input: PlacedOrder.extend({ waitMs }),
      output: z.object({ answer: z.enum(['accepted', 'full']), end: OrderEnd.optional() }),
      idempotent: true,
    }),
    /** Answers when the order has ended, or after `waitMs`. Who does not know it from its birth answers at once. */
    read: procedure({
      input: z.object({ orderId, waitMs }),
      output: OrderView.nullable(),
      idempotent: true,
    }),
    /** Turns the order back unless it is being fulfilled; `read` tells how it ended. `false`: too late, or unknown. */
    cancel: procedure({ input: z.object({ orderId }), output: z.boolean(), idempotent: true }),
  },
})

/** Causes an incident on purpose, for an operator to resolve in the console. */
export const incidents = service('incidents', {
  version: 1,
  procedures: {
    deadLetter: procedure({
      input: z.object({ parcelId: name }),
      output: z.null(),
      idempotent: true,
    }),
    stuckOrder: procedure({ input: PlacedOrder, output: z.null(), idempotent: true }),
  },
})

export const GiftRequest = z.object({
  action: z.enum(['load', 'redeem']),
  userId: name,
  code: name,
  amountCents: cents.min(1),
})
export type GiftRequest = z.infer<typeof GiftRequest>

/** Nothing happened: this customer has asked too often. */
const Limited = z.object({ status: z.literal('limited'), retryAfterMs: z.number() })
export type Limited = z.infer<typeof Limited>

export const giftCards = service('gift-cards', {
  version: 1,
  procedures: {
    transfer: procedure({
      input: GiftRequest.extend({ requestId: name }),
      output: z.union([OrderEnd, Limited]),
      idempotent: true,
    }),
  },
})

/** How long a refund waits for an operator, unless `SHOP_APPROVAL_MS` shortens it. */
export const approvalMaxMs = 3 * 86_400_000

export const RefundRequest = z.object({ orderId: name })
export type RefundRequest = z.infer<typeof RefundRequest>
export const RefundDecision = z.object({ approved: z.boolean() })
const RefundId = z.object({ refundId: name })

const RefundView = RefundId.extend({
  orderId,
  status: z.enum(['pending', 'paid', 'rejected']),
  /** Known once the money is reserved. */
  cents: cents.optional(),
  reason: z.string().optional(),
})
export type RefundView = z.infer<typeof RefundView>

export const refunds = service('refunds', {
  version: 1,
  procedures: {
    request: procedure({
      input: RefundId.extend(RefundRequest.shape),
      output: RefundId,
      idempotent: true,
    }),
    read: procedure({ input: RefundId, output: RefundView.nullable(), idempotent: true }),
    /** Only the first decision counts, and only if it is in time. `read` tells how the refund ended. */
    decide: procedure({
      input: RefundId.extend(RefundDecision.shape),
      output: RefundView.nullable(),
      idempotent: true,
    }),
    /** The first ten that wait. */
    pending: procedure({ input: z.null(), output: z.array(RefundView), idempotent: true }),
  },
})
