/**
 * Chosen blind: by reading the production file alone, before the scenario that should find them had
 * been looked at. They say how good the scenarios are at what nobody had in mind.
 */
const mutant = (id, scenario, file, from, to, breaks) => ({
  id,
  scenario,
  file,
  from,
  to,
  breaks,
  blind: true,
})

export const blind = [
  mutant(
    'front-jumps-over-busy-item',
    'position',
    'src/core/primitives/checkpoint/low-watermark.ts',
    'if (!finished) break',
    'if (!finished) continue',
    'the bookmark passes an item whose effect is not durable yet',
  ),
  mutant(
    'owner-ignores-epoch',
    'decision',
    'src/core/primitives/decision/decision-ownership.ts',
    'if (latest.epoch !== this.epoch || latest.owner === undefined) {',
    'if (latest.owner === undefined) {',
    'an owner that was taken over goes on writing, on top of the new owner',
  ),
  mutant(
    'delivery-requeued-early',
    'queue',
    'src/drivers/sqlite/queues/claim.ts',
    'c.alive_until_ms < ?3)`',
    'c.alive_until_ms < ?3 + 300)`',
    'a message goes to somebody else before its delivery has run out',
  ),
  mutant(
    'undo-leaves-no-tombstone',
    'saga',
    'src/features/transactions/participant/batch-transition.ts',
    "const work = transition.action === 'work' ? statements : []",
    "if (transition.action !== 'work') return { kind: 'changed', before }\nconst work = statements",
    'what was undone before it came is applied when it comes late',
  ),
  mutant(
    'drain-disowns-accepted-calls',
    'rollingRestart',
    'src/features/services/rpc/server/server-session.ts',
    'connection.send(frameKind.goaway, lastAccepted, new Uint8Array(0))',
    'connection.send(frameKind.goaway, 0, new Uint8Array(0))',
    'a server that drains tells callers that it took none of the calls it works on',
  ),
  mutant(
    'stream-overtakes-itself',
    'network',
    'src/testing/simulator/network/stream-wire.ts',
    'const delayUs = Math.max(travelUs, from.lastArrivalUs + 1 - scheduler.nowUs())',
    'const delayUs = travelUs',
    'simulator: bytes of one stream arrive in another order',
  ),
  mutant(
    'tokens-restart-after-boot',
    'leases',
    'src/drivers/sqlite/leases/lease-tokens.ts',
    'THEN last ELSE max(last, reserved) END',
    'THEN last ELSE last END',
    'the first boot after a power cut gives tokens out a second time',
  ),
]
