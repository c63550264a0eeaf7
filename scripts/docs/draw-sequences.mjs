/**
 * Draws the sequence diagrams of the guides into `docs/images`: `node scripts/docs/draw-sequences.mjs`.
 */
import { writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { root } from '../sources.mjs'

const width = 860
const style = `<style>
  svg { --page: #fff; --ink: #17212b; --line: #b4c0cc; --plain: #2470b8; --good: #1c7a43; --bad: #c0362c }
  @media (prefers-color-scheme: dark) { svg { --page: #0f1720; --ink: #e4ebf2; --line: #44525f; --plain: #6cb2ee; --good: #5cc98a; --bad: #f2867d } }
  .plain { color: var(--plain) } .good { color: var(--good) } .bad { color: var(--bad) }
  rect { fill: var(--page) } g rect, g path { stroke: currentColor; stroke-width: 1.4 } path { fill: currentColor }
  line { stroke: var(--line) } .band { fill: var(--line); opacity: .3 }
  text { font: 13px system-ui, sans-serif; text-anchor: middle; fill: var(--ink) } .strong { font-weight: 600 }
</style>`

const label = (x, y, text, kind = '') => `<text class="${kind}" x="${x}" y="${y}">${text}</text>`

function box(x, y, text, tone, kind) {
  const half = text.length * 3.6 + 12
  return `<g class="${tone}"><rect x="${Math.round(x - half)}" y="${y + 6}" width="${Math.round(2 * half)}" height="26" rx="6"/>${label(x, y + 24, text, kind)}</g>`
}

// Each row is a function of its top and of the horizontal position of a party.
const note =
  (party, text, tone = 'plain') =>
  (y, xOf) =>
    box(xOf(party), y, text, tone)

const phase = (text) => (y) => {
  const area = `x="8" y="${y + 7}" width="${width - 16}" height="26" rx="4"`
  return `<rect ${area}/><rect class="band" ${area}/>${label(width / 2, y + 25, text, 'strong')}`
}

const send =
  (from, to, text, tone = 'plain') =>
  (y, xOf) => {
    const direction = Math.sign(to - from)
    const arrow = `M${xOf(from)} ${y + 27}H${xOf(to)}m0 0l${-9 * direction} -4v8z`
    return `<g class="${tone}"><path d="${arrow}"/>${label(xOf(to - direction / 2), y + 19, text)}</g>`
  }

function draw(name, title, parties, rows) {
  const xOf = (party) => Math.round(((party + 0.5) * width) / parties.length)
  const height = 56 + rows.length * 36
  const parts = [
    `<svg xmlns="http://www.w3.org/2000/svg" viewBox="0 0 ${width} ${height}" width="${width}" role="img" aria-label="${title}">`,
    style,
    `<rect width="${width}" height="${height}"/>`,
    ...parties.flatMap((party, index) => [
      `<line x1="${xOf(index)}" x2="${xOf(index)}" y1="30" y2="${height - 6}"/>`,
      box(xOf(index), 2, party, 'plain', 'strong'),
    ]),
    ...rows.map((row, index) => row(42 + index * 36, xOf)),
    '</svg>\n',
  ]
  writeFileSync(join(root, `docs/images/${name}.svg`), parts.join('\n'))
}

draw(
  'tcc',
  'A TCC transaction',
  ['Log', 'Your process', 'Seats', 'Payments'],
  [
    phase('Phase 1: reserve'),
    send(1, 0, 'booking-42 has begun'),
    send(1, 2, 'try: hold seat 12a'),
    send(1, 3, 'try: hold the money'),
    phase('Phase 2, if every try succeeded'),
    send(1, 0, 'decision: commit', 'good'),
    send(1, 2, 'confirm: sell the seat', 'good'),
    send(1, 3, 'confirm: take the money', 'good'),
    phase('Phase 2, if a try failed or the process crashed before the decision'),
    send(1, 0, 'decision: roll back', 'bad'),
    send(1, 2, 'cancel: free the seat', 'bad'),
    send(1, 3, 'cancel: free the money', 'bad'),
  ],
)

draw(
  'saga',
  'A saga with a pivot',
  ['Your process', 'Stock', 'Payments', 'Shipping'],
  [
    send(0, 1, 'run: reserve the boat'),
    note(1, 'commits at once'),
    note(0, 'stores the result'),
    send(0, 2, 'run: charge (the pivot)'),
    phase('If the pivot succeeds, the saga only goes forward'),
    send(2, 0, 'paid', 'good'),
    send(0, 3, 'run: ship, with retries', 'good'),
    note(0, 'committed', 'good'),
    phase('If it refuses, the earlier steps are compensated'),
    send(2, 0, 'card declined', 'bad'),
    send(0, 1, 'compensate: give it back', 'bad'),
    note(0, 'rolled-back', 'bad'),
  ],
)

draw(
  'two-phase-commit',
  'A two-phase commit that survives a crash',
  ['Log', 'Coordinator', 'Database A', 'Database B'],
  [
    phase('Phase 1: each database promises that it can commit'),
    send(1, 0, 'transfer-42 has begun'),
    send(1, 2, 'debit 30, prepare'),
    send(1, 3, 'credit 30, prepare'),
    phase('Phase 2: the stored decision is applied'),
    send(1, 0, 'decision: commit', 'good'),
    send(1, 2, 'commit', 'good'),
    note(1, 'crashes', 'bad'),
    note(3, 'keeps its rows locked'),
    phase('Another process takes over as the coordinator'),
    send(0, 1, 'the decision was commit'),
    send(1, 3, 'commit', 'good'),
  ],
)

draw(
  'fencing',
  'A fence rejects the write of a paused holder',
  ['Process A', 'Lock', 'Process B', 'Database'],
  [
    send(1, 0, 'granted, token 7'),
    note(0, 'is paused', 'bad'),
    note(1, 'the TTL expires'),
    send(1, 2, 'granted, token 8'),
    send(2, 3, 'fence with 8, write', 'good'),
    note(3, 'largest token: 8', 'good'),
    note(0, 'continues'),
    send(0, 3, 'fence with 7'),
    send(3, 0, 'lease-lost: 7 is below 8', 'bad'),
  ],
)

draw(
  'outbox',
  'An outbox and an inbox',
  ['Your code', 'Your database', 'Relay', 'Queue', 'Consumer'],
  [
    phase('One transaction: both rows commit, or neither'),
    send(0, 1, 'insert the order', 'good'),
    send(0, 1, 'insert the message', 'good'),
    phase('The relay: after a crash before the deletion, it sends again'),
    send(1, 2, 'committed messages'),
    send(2, 3, 'send'),
    send(2, 1, 'delete the message'),
    phase('The inbox: the message id commits with the effect'),
    send(3, 4, 'deliver'),
    note(4, 'new id: invoice', 'good'),
    send(3, 4, 'deliver again'),
    note(4, 'known id: skip'),
  ],
)

draw(
  'sharding',
  'How the pool routes two queries',
  ['Your ORM', 'Pool', 'Database A', 'Database B'],
  [
    phase('With the shard key: one database'),
    send(0, 1, 'the orders of user 7'),
    note(1, 'key → bucket → database'),
    send(1, 3, 'the orders of user 7'),
    send(1, 0, 'rows', 'good'),
    phase('Without it: all databases, and one of them merges'),
    send(0, 1, 'the 10 largest orders'),
    send(1, 2, 'your 10 largest'),
    send(1, 3, 'your 10 largest'),
    send(1, 2, 'the 10 largest of these 20'),
    send(1, 0, 'rows', 'good'),
  ],
)

draw(
  'resharding',
  'How a bucket moves',
  ['Your ORM', 'Database A', 'Mover', 'Database B'],
  [
    phase('Copy: writes continue, and triggers log the rows that change'),
    send(1, 2, 'all rows, in pages'),
    send(2, 3, 'insert, and compare checksums'),
    send(0, 1, 'update one order', 'good'),
    phase('Pause: its length depends only on the rows that changed'),
    note(1, 'writes wait', 'bad'),
    send(1, 2, 'that order'),
    send(2, 3, 'replace it'),
    send(2, 1, 'the bucket has left'),
    phase('Afterwards: A redirects, and the mover deletes the old rows'),
    send(0, 3, 'the next write', 'good'),
  ],
)
