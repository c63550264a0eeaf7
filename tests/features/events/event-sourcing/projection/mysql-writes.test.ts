import { expect, test } from 'vitest'
import { mysqlWrites } from '../../../../../src/features/events/event-sourcing/projection/tables/mysql-writes.ts'

/** `?` marks a table that may be written, and `!` a statement that may write any. */
test.each([
  ['INSERT IGNORE INTO `db`.`a` (x) SELECT x FROM b ON DUPLICATE KEY UPDATE x = 1', 'a'],
  ['/* UPDATE b */ REPLACE a SET x = "; DELETE FROM b"', 'a'],
  ['UPDATE LOW_PRIORITY a SET x = 1., y = 2 ORDER BY x, y', 'a'],
  ['UPDATE b s JOIN a l ON l.k = s.k SET s.x = s.x - l.x WHERE l.k = ?', 'b'],
  ['UPDATE a l JOIN b AS s USING (k) SET l.x = IF(s.x, 1, 2), `s` . `x` = 0', 'a b'],
  ['UPDATE a, db.b SET db.b.x = 1', 'b'],
  ['UPDATE (a USE INDEX FOR JOIN (i), b PARTITION (p) s) LEFT JOIN c ON 1 SET s.x = 1', 'b'],
  ['UPDATE a JOIN b ON a.k = b.k SET x = 1', 'a? b?'],
  ['UPDATE a JOIN (SELECT k FROM b) s ON a.k = s.k SET x = 1', 'a'],
  ["UPDATE a, JSON_TABLE(?, '$[*]' COLUMNS (n INT PATH '$')) j SET x = n", 'a'],
  ['WITH RECURSIVE l (x) AS (SELECT x FROM a) UPDATE b SET x = (SELECT x FROM l)', 'b'],
  ['WITH l AS (SELECT 1) DELETE FROM b', 'b'],
  ['WITH l AS (SELECT 1) SELECT * FROM b FOR UPDATE', ''],
  ['DELETE QUICK FROM a AS l WHERE k IN (SELECT k FROM b) ORDER BY x, y', 'a'],
  ['DELETE l, s.* FROM a l JOIN b s USING (k) JOIN c', 'a b'],
  ['DELETE FROM s USING a JOIN b s USING (k)', 'b'],
  ['SET STATEMENT max_statement_time = 1 FOR UPDATE b SET x = 1', 'b'],
  ['SET @x = 1; (SELECT 1); /*!50000 DELETE FROM b */;', 'b'],
  ['CALL holdfast_fence_check(?)', 'holdfast_fence_check'],
  ['CALL take_stock(1)', 'CALL!'],
  ['EXECUTE prepared', 'EXECUTE!'],
  ['BEGIN NOT ATOMIC UPDATE b SET x = 1', 'BEGIN!'],
])('CQ-3: %s writes "%s"', (text, expected) => {
  const found = mysqlWrites(text).map((write) =>
    write.kind === 'unknown'
      ? `${write.verb}!`
      : write.table + (write.kind === 'certain' ? '' : '?'),
  )
  expect(found.join(' ')).toBe(expected)
})
