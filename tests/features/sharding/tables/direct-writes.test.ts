import { expect, it } from 'vitest'
import { findWrittenTable } from '../../../../src/features/sharding/guard/direct-writes.ts'

it.each([
  ['postgres', 'UPDATE ONLY "public"."seats" SET n = 1'],
  ['postgres', 'WITH gone AS (DELETE /* all */ FROM Seats RETURNING 1) SELECT 1'],
  ['postgres', 'SELECT 1; MERGE INTO seats USING plans ON true WHEN MATCHED THEN DELETE'],
  ['mysql', 'DELETE s FROM `shop-a`.`seats` s JOIN plans'],
  ['mysql', 'UPDATE plans p JOIN seats s ON s.plan = p.id SET s.plan = 2'],
  ['mysql', 'DELETE s.*, p FROM plans p, seats s'],
  ['mysql', 'TRUNCATE TABLE seats'],
  ['sqlite', 'update or ignore\n[seats] set n = 1'],
])('SH-4: finds the sharded table that %s writes in %s', (dialect, text) => {
  expect(findWrittenTable(text, dialect, ['seats'])).toBe('seats')
})

it.each([
  ['mysql', 'INSERT INTO plans VALUES (1) ON DUPLICATE KEY UPDATE seats = 2'],
  ['postgres', "UPDATE plans SET seats = 1, note = 'update seats' -- delete from seats"],
  ['postgres', 'DELETE FROM seats_sold'],
  ['mysql', 'UPDATE plans SET price = 1, seats = 2'],
  ['sqlite', 'SELECT last_update seats FROM seats'],
])('SH-4: finds no sharded table that %s writes in %s', (dialect, text) => {
  expect(findWrittenTable(text, dialect, ['seats'])).toBeUndefined()
})
