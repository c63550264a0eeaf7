import { expect, it } from 'vitest'
import { decideNextStep } from '../../../../src/features/messaging/webhook/schedule.ts'

const hourMs = 3_600_000
const nowMs = Date.UTC(2030, 0, 1)
const dateIn = (hours: number): string => new Date(nowMs + hours * hourMs).toUTCString()

it.each([
  [{ 'retry-after': '7200' }, 2 * hourMs],
  [{ 'retry-after': dateIn(2) }, 2 * hourMs],
  [{ 'retry-after': dateIn(7), date: dateIn(5) }, 2 * hourMs],
  [{ 'retry-after': dateIn(100) }, 24 * hourMs],
  [{ 'retry-after': dateIn(-1) }, 5_000],
])('a response with %o delays the next attempt by %i ms', (headers, pauseMs) => {
  const state = {
    to: 'https://partner.example',
    body: '',
    sinceMs: nowMs,
    failures: 0,
    attempts: 0,
  }
  const options = { nowMs, timeoutMs: 1_000 * hourMs, spread: 0 }
  expect(decideNextStep(state, { status: 503, headers }, options)).toMatchObject({ pauseMs })
})
