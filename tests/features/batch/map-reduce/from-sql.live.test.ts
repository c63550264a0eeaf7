/** `holdfast_begin_job` on Postgres. */
import { Client } from 'pg'
import { afterAll, beforeAll, describe, expect, it, onTestFinished } from 'vitest'
import { postgres } from '../../../../src/api/drivers/postgres.ts'
import { job, workflow } from '../../../../src/api/jobs.ts'
import { engineSuiteWith, postgresServer } from '../../../../src/api/testing/engines.ts'
import { digest } from '../../../../src/drivers/postgres/client.ts'
import { toJobScope } from '../../../../src/drivers/postgres/jobs/sql.ts'
import { holdfast } from '../../../../src/index.ts'
import { eventually } from '../../../drivers/postgres/fixture.ts'

engineSuiteWith(describe, { controlled: true })('postgres', 'a job from SQL', () => {
  let server: Awaited<ReturnType<typeof postgresServer>>
  let sql: Client
  let count = 0
  beforeAll(async () => {
    server = await postgresServer()
    sql = new Client(server.url)
    await sql.connect()
    await sql.query("set search_path = ''")
  })
  afterAll(() => sql.end().finally(() => server.stop()))

  async function open({ schema, ...options } = {}) {
    const namespace = `shop \\360 ü😀 ${++count}`
    const otherwise = postgres(server.url, { schema })
    const node = holdfast({ namespace, otherwise, observe: [], ...options })
    onTestFinished(() => node.stop())
    await job(node, 'other').stats()
    const call = `"${schema ?? 'public'}".holdfast_begin_job`
    const begin = async (rest, values = [], name = 'mail') =>
      (await sql.query(`select ${call}($1, $2, ${rest}) as id`, [namespace, name, ...values]))
        .rows[0].id
    return { node, namespace, call, begin, mail: job(node, 'mail') }
  }

  it.each([undefined, 'Jobs-1'])(
    'gives the handler the JSON as it is, in the schema %s',
    async (schema) => {
      const { node, begin, mail } = await open({ schema })
      const texts = [
        'null',
        '"hf1.text"',
        '[1.5, true]',
        '{"b":1,"a":"\\u0000 \\ud800 \\" 😀"}',
        '{"$devalue":"[1]"}',
        '{"\\u0024dev\\u0061lue" : "x", "__proto__": {"a": 1}}',
      ]
      const ids = []
      for (const text of texts) ids.push(await begin('$3', [text]))
      ids.push(await begin("jsonb_build_object('n', 1)"), await begin('row(2)'), await begin('3'))
      expect((await (await node.port('jobs')).names()).map(({ name }) => name)).toContain('mail')
      mail.consume((input) => JSON.stringify(input))
      await node.start()
      const results = await Promise.all(ids.map(async (id) => (await mail.wait(id)).result))
      const expected = texts.map((text) => JSON.stringify(JSON.parse(text)))
      expect(results).toEqual([...expected, '{"n":1}', '{"f1":2}', '3'])
    },
  )

  it('wakes the workers at the commit of a trigger', async () => {
    const { node, namespace, call } = await open()
    const store = await node.port('jobs')
    const heard: string[] = []
    sql.on('notification', ({ payload }) => heard.push(payload))
    await sql.query('listen holdfast_job')
    await sql.query(`create table public.customer (email text);
      create function public.welcome() returns trigger language plpgsql as $$
      begin perform ${call}('${namespace}', 'mail', new, id => new.email); return null; end $$;
      create trigger welcome after insert on public.customer for each row execute function public.welcome();
      commit; begin; insert into public.customer values ('never'); rollback`)
    await sql.query("insert into public.customer values ('ann')")
    await eventually(() => heard).toEqual([`ready ${digest(toJobScope(namespace, 'mail'))}`])
    expect(await store.get('mail', ['never', 'ann'])).toMatchObject([{ input: '{"email":"ann"}' }])
  })

  it('stores its options', async () => {
    const { node, begin, mail } = await open()
    const store = await node.port('jobs')
    const id =
      await begin(`'{"a":1,"b":2}', id => 'a', due_at => '2100-01-01Z', priority => 7, group_name => 'g',
      tags => '{"customer":"c7"}', unique_key => 'k', attempts_max => 3, version => 2`)
    expect(await store.get('mail', [id])).toMatchObject([
      {
        id: 'a',
        status: 'delayed',
        dueAtMs: Date.UTC(2100, 0),
        priority: 7,
        group: 'g',
        tags: { customer: 'c7' },
        meta: '{"version":-2,"attemptsMax":3}',
      },
    ])
    expect(await begin("'0', unique_key => 'k', unique_until => 'started'")).toBe('a')
    expect(await mail.begin(0, { unique: { key: 'k' } })).toEqual({ id: 'a', isNew: false })
    expect(await begin(`'{"b": 2, "a": 1}', id => 'a'`)).toBe('a')
    await expect(begin("'0', id => 'a'")).rejects.toMatchObject({ code: '23505' })
    const [later] = await store.get('mail', [await begin("'0', delay => '1 hour', tags => '{}'")])
    expect([later.dueAtMs - later.createdAtMs, later.meta, later.tags]).toEqual([
      3_600_000,
      '{}',
      undefined,
    ])
    const [past] = await store.get('mail', [await begin("'0', due_at => '-infinity'")])
    expect(past.status).toBe('waiting')
  })

  it('refuses bad arguments and the name of a workflow', async () => {
    const { node, begin, mail } = await open()
    await workflow(node, 'order', {}, async () => {}).stats()
    await expect(begin("'0'", [], 'order')).rejects.toThrow("'order' is the name of a workflow")
    await expect(begin("'0'", [], null)).rejects.toThrow('name is NULL')
    await expect(begin('null::json')).rejects.toThrow('input is NULL')
    await expect(begin("'{'")).rejects.toThrow('type json')
    await expect(begin("to_json(repeat('x', 1048576))")).rejects.toThrow('at most 1048576')
    for (const argument of [
      "id => ' '",
      "id => repeat('😀', 101)",
      "group_name => ''",
      "unique_key => repeat('x', 201)",
      'priority => -1',
      'attempts_max => 0',
      'version => 0',
      "unique_until => 'x'",
      "delay => '-1 s'",
      "delay => '1 s', due_at => now()",
      "due_at => 'infinity'",
      "tags => '[]'",
      `tags => '{"a":1}'`,
      `tags => '{"":"a"}'`,
    ]) {
      await expect(begin(`'0', ${argument}`), argument).rejects.toMatchObject({
        code: '22023',
        message: expect.stringContaining(argument.split(' ')[0]),
      })
    }
    expect(await mail.stats()).toMatchObject({ waiting: 0, delayed: 0 })
  })

  it("runs beside encryption only with 'unencrypted' among the secrets", async () => {
    const secret = 's'.repeat(32)
    const ends = []
    for (const secrets of [[secret, 'unencrypted'], [secret]]) {
      const { node, begin, mail } = await open({ secrets })
      const id = await begin("'7', attempts_max => 1")
      mail.consume((input) => input)
      await node.start()
      ends.push(await mail.wait(id))
    }
    expect(ends).toMatchObject([
      { status: 'completed', result: 7 },
      { status: 'failed', error: { message: expect.stringContaining('is not encrypted') } },
    ])
  })
})
