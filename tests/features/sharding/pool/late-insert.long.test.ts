import { expect, it, onTestFinished, vi } from 'vitest'
import { dialects } from '../../../../src/features/sharding/database/dialects.ts'
import { poolSuite, rowsOf } from './fixture.ts'

for (const engine of ['postgres', 'mysql'] as const) {
  poolSuite(engine, (fixture) => {
    it("keeps a row that is inserted between the mover's count and its deletion", async () => {
      const { real, shop, usersIn } = fixture
      const { run } = dialects[engine]
      const spy = vi.spyOn(dialects[engine], 'run').mockImplementation(async (tx, statement) => {
        const isDeletion = /^DELETE FROM \W?order_items.*LIMIT/s.test(statement.text)
        const user = usersIn.b.find((id) => new RegExp(`\\b${id}\\b`).test(statement.text))
        if (isDeletion && user) {
          spy.mockRestore()
          await real.b.query(`INSERT INTO orders_0 (id, user_id) VALUES (900, ${user})`)
        }
        return run(tx, statement)
      })
      onTestFinished(() => spy.mockRestore())
      expect((await shop.resharding.run({ databases: ['a'] })).reason).toMatch(/did not copy/)
      expect(await rowsOf(real.b, 'SELECT id FROM orders_0 WHERE id = 900')).toHaveLength(1)
    })
  })
}
