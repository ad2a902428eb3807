// Tests with npm's etcd3: node etcd3.js CASE URL URL
const assert = require('node:assert/strict');
const { once } = require('node:events');
const { Etcd3, EtcdLeaseInvalidError, EtcdLockFailedError } = require('etcd3');

const cases = {
  async keys(a, b) {
    await a.put('1').value('one');
    assert.equal((await b.put('1').value('two').getPrevious()).value.toString(), 'one');
    await a.put('1').touch();
    assert.ok((await b.if('1', 'Version', '==', 3).then(b.put('2').value('x')).commit()).succeeded);
    assert.deepEqual(await a.getAll().sort('Create', 'Descend').limit(1).keys(), ['2']);
    assert.deepEqual(await a.getAll().strings(), { 1: 'two', 2: 'x' });
    assert.equal((await b.delete().all()).deleted, '2');
  },

  async lease(a, b) {
    const lease = a.lease(600, { autoKeepAlive: false });
    await lease.put('k').value('v');
    assert.equal((await lease.keepaliveOnce()).TTL, '600');
    await b.leaseClient.leaseRevoke({ ID: await lease.grant() });
    assert.equal(await a.get('k'), null);
    await assert.rejects(lease.keepaliveOnce(), EtcdLeaseInvalidError);
  },

  async lock(a, b) {
    await a.lock('l').do(() => assert.rejects(b.lock('l').acquire(), EtcdLockFailedError));
    assert.equal(await b.lock('l').do(() => 'held'), 'held');
  },

  async watch(a, b) {
    const { header } = await a.put('k').value('old');
    const watcher = b.watch().key('k').withPreviousKV().startRevision(header.revision).watcher();
    assert.equal((await once(watcher, 'put'))[0].value.toString(), 'old');
    const [[, previous]] = await Promise.all([once(watcher, 'delete'), a.delete().key('k').exec()]);
    assert.equal(previous.value.toString(), 'old');
    await watcher.cancel();
  },

  async election(a, b) {
    const first = a.election('e').campaign('first');
    await once(first, 'elected');
    const observer = await b.election('e').observe();
    assert.equal(observer.leader(), 'first');
    const second = b.election('e').campaign('second');
    while ((await a.getAll().count()) < 2);
    assert.equal(observer.leader(), 'first');
    const succession = new Promise(resolve => observer.on('change', name => name === 'second' && resolve()));
    await Promise.all([once(second, 'elected'), succession, first.resign()]);
    assert.deepEqual(Object.values(await a.getAll().strings()), ['second']);
  },

  // Transactional memory reads at an old revision, and retries after a conflict.
  async memory(a, b) {
    await a.put('y').value(10);
    await a.put('x').value(1);
    const sums = [];
    await a.stm().transact(async tx => {
      const x = await tx.get('x').number();
      if (sums.length === 0) await b.put('x').value(2);
      sums.push(x + (await tx.get('y').number()));
      await tx.put('sum').value(sums.at(-1));
    });
    assert.deepEqual([sums, await b.get('sum').number()], [[11, 12], 12]);
  },
};

const [name, ...urls] = process.argv.slice(2);
// Only a case that reaches its end passes.
process.exitCode = 1;
cases[name](...urls.map(hosts => new Etcd3({ hosts }).namespace(`node/${name}/`))).then(() => process.exit(0));
