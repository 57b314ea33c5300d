<?php
// Laravel's Eloquent. review is a pivot table with cascades and timestamps, and without a key.
declare(strict_types=1);

require 'Illuminate/Database/autoload.php';

use Illuminate\Database\Capsule\Manager as DB;
use Illuminate\Database\Eloquent\Model;
use Illuminate\Database\Eloquent\Relations\{BelongsToMany, HasMany};
use Illuminate\Database\QueryException;
use Illuminate\Support\Carbon;

abstract class Record extends Model
{
    public $timestamps = false;
    protected $guarded = [];

    public function getTable(): string
    {
        return strtolower(static::class);
    }
}

class Author extends Record
{
    public function books(): HasMany
    {
        return $this->hasMany(Book::class);
    }

    public function reviewed(): BelongsToMany
    {
        return $this->belongsToMany(Book::class, 'review')->withPivot('stars')->withTimestamps();
    }
}

class Book extends Record {}
class Tag extends Record {}
class Sample extends Record {}

function step(string $name, callable $work): void
{
    try {
        $result = json_encode($work(), JSON_THROW_ON_ERROR);
    } catch (Throwable $e) {
        $result = 'ERROR ' . strtr($e->getMessage(), "\n", ' ');
    }
    echo "$name\t$result\n";
}

function reviews(): array
{
    return DB::table('review')->orderBy('author_id')->orderBy('book_id')->orderBy('stars')->get()->all();
}

$db = new DB();
$db->addConnection(['url' => $argv[2], 'strict' => true,
                    'charset' => str_starts_with($argv[2], 'mysql') ? 'utf8mb4' : 'utf8']);
$db->setAsGlobal();
$db->bootEloquent();
Carbon::setTestNow('2024-05-06 07:08:09');
if (getenv('INIT_SQL')) {
    DB::unprepared(getenv('INIT_SQL'));
}
[$ann, $bob, $cid] = Author::orderBy('id')->get();

step('create with relations', fn () => DB::transaction(function (): int {
    $dee = Author::create(['name' => 'dee']);
    $book = $dee->books()->create(['title' => 'fourth', 'price' => 4.5]);
    $dee->reviewed()->attach([1, $book->id]);
    return $book->id;
}));
step('update', fn () => [$ann->update(['balance' => 90]), $bob->increment('balance', 10)]);
step('lockForUpdate', fn () => DB::transaction(fn () => Author::lockForUpdate()->find(3)->decrement('balance')));
step('insert', fn () => Tag::insert([['name' => 'a'], ['name' => 'b']]));
step('upsert', fn () => Tag::upsert([['id' => 2, 'name' => 'scarce'], ['id' => 50, 'name' => 'c']], ['id'], ['name']));
step('column types', fn () => [
    Sample::find(1)->update(['big' => 2 ** 62, 'amount' => '0.000001', 'flag' => false, 'note' => "雪 'x'"]),
    Sample::destroy(2), Sample::all('big', 'amount', 'ratio', 'flag', 'note', 'born', 'moment', 'doc')]);
step('attach twice', fn () => [$bob->reviewed()->attach(2), $bob->reviewed()->attach(2), reviews()]);
step('updateExistingPivot', fn () => [$cid->reviewed()->updateExistingPivot(1, ['stars' => 1]), reviews()]);
step('delete one of two copies', fn () => DB::table('review')->where('author_id', 2)->where('book_id', 2)->limit(1)->delete());
step('sync', fn () => [$cid->reviewed()->sync([1 => ['stars' => 2], 2]), reviews()]);
step('toggle', fn () => [$ann->reviewed()->toggle([2, 3]), reviews()]);
step('savepoint', fn () => DB::transaction(function () use ($bob, $cid): array {
    $bob->reviewed()->detach(2);
    DB::beginTransaction();
    $cid->reviewed()->detach();
    DB::rollBack();
    return reviews();
}));
step('delete with a cascade', fn () => [$cid->delete(), Book::destroy(1), reviews()]);
step('constraint violation', function (): string {
    try {
        return Author::create(['name' => 'ann'])->name;
    } catch (QueryException $e) {
        return $e->getCode();
    }
});
