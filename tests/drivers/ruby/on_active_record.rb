# Rails' ActiveRecord. author_tag is a join table as create_join_table makes it.
require "active_record"

ActiveRecord::Base.establish_connection(ARGV[1].sub(/\Amysql:/, "mysql2:"))
ActiveRecord::Base.pluralize_table_names = false
ActiveRecord::Base.connection.execute(ENV["INIT_SQL"]) unless ENV["INIT_SQL"].empty?

class Author < ActiveRecord::Base
  has_many :books, dependent: :destroy
  has_and_belongs_to_many :tags, join_table: "author_tag"
end

class Book < ActiveRecord::Base
  belongs_to :author
end

class Tag < ActiveRecord::Base
  has_and_belongs_to_many :authors, join_table: "author_tag"
end

class Sample < ActiveRecord::Base
  self.ignored_columns = %w[span]
end

def step(name)
  puts "#{name}\t#{yield.inspect}"
rescue StandardError => e
  puts "#{name}\tERROR #{e.message.squish}"
end

def links
  Author.joins(:tags).order("author.id", "tag.id").pluck("author.name", "tag.name")
end

ann, bob, cid = Author.order(:id).to_a
old, rare = Tag.order(:id).to_a

step("create with relations") do
  Author.create!(name: "dee", books: [Book.new(title: "fourth", price: 4.5)], tags: [old, Tag.new(name: "new")]).id
end
step("update") { ann.update!(balance: 90) && bob.increment!(:balance, 10).balance }
step("with_lock") { cid.with_lock { cid.update!(balance: cid.balance - 1) } }
step("update_all over a relation") { Book.joins(:author).where(author: { name: "ann" }).update_all("price = price + 1") }
step("insert_all") { Tag.insert_all!([{ name: "a" }, { name: "b" }]) && Tag.count }
step("upsert_all") { Tag.upsert_all([{ id: 2, name: "scarce" }, { id: 50, name: "c" }]) && Tag.order(:id).pluck(:name) }
step("column types") do
  Sample.find(1).update!(big: 2**62, amount: "0.000001", ratio: 1e-7, flag: false, note: "雪 'x'", raw: "\x00\xfe".b)
  Sample.find(2).destroy!
  Sample.pluck(:big, :amount, :ratio, :flag, :note, :raw, :born, :moment)
end
step("add a link twice") { cid.tags << rare << rare && links }
step("remove a doubled link") { ann.tags.delete(old) && links }
step("replace the links") { cid.update!(tag_ids: [old.id]) && links }
step("savepoint") do
  Author.transaction do
    ann.tags << old
    Author.transaction(requires_new: true) do
      ann.tags.clear
      raise ActiveRecord::Rollback
    end
  end
  links
end
step("destroy with links") { bob.destroy! && rare.destroy! && links }
step("destroy without links") { Tag.find_by!(name: "a").destroy!.id }
step("constraint violation") do
  Author.create!(name: "ann")
rescue ActiveRecord::RecordNotUnique => e
  e.class
end
