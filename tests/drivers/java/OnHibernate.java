import com.zaxxer.hikari.HikariDataSource;
import jakarta.persistence.*;
import java.math.BigDecimal;
import java.sql.Connection;
import java.time.LocalDate;
import java.time.LocalDateTime;
import java.util.ArrayList;
import java.util.HashSet;
import java.util.List;
import java.util.Set;
import java.util.function.Function;
import org.hibernate.Session;
import org.hibernate.SessionFactory;
import org.hibernate.cfg.Configuration;

/** Hibernate on a HikariCP pool. */
class OnHibernate {
	@Entity(name = "Author") @Table(name = "author")
	static class Author {
		@Id @GeneratedValue(strategy = GenerationType.IDENTITY) Integer id;
		String name;
		int balance;
		@OneToMany(mappedBy = "author", cascade = CascadeType.ALL) List<Book> books = new ArrayList<>();
	}

	@Entity(name = "Book") @Table(name = "book")
	static class Book {
		@Id @GeneratedValue(strategy = GenerationType.IDENTITY) Integer id;
		@ManyToOne Author author;
		String title = "new";
		BigDecimal price = BigDecimal.TEN;
		@ManyToMany
		@JoinTable(name = "book_tag", joinColumns = @JoinColumn(name = "book_id"),
				inverseJoinColumns = @JoinColumn(name = "tag_id"))
		Set<Tag> tags = new HashSet<>();
	}

	@Entity(name = "Tag") @Table(name = "tag")
	static class Tag {
		@Id int id;
		String name = "new";
	}

	@Entity(name = "Sample") @Table(name = "sample")
	static class Sample {
		@Id int id;
		long big = Long.MAX_VALUE;
		@Column(precision = 20, scale = 6) BigDecimal amount = new BigDecimal("-0.000001");
		double ratio = 1e-300;
		boolean flag;
		String note = "a'b\\ 🙂";
		LocalDate born = LocalDate.of(2024, 2, 29);
		byte[] raw = {0, -1};
		LocalDateTime moment = LocalDateTime.of(2024, 1, 2, 3, 4, 5, 678901000);
	}

	static SessionFactory factory;

	static void step(String name, Function<Session, Object> work) {
		Main.step(name, () -> factory.fromTransaction(work));
	}

	static void run() throws Exception {
		try (HikariDataSource pool = new HikariDataSource()) {
			pool.setJdbcUrl(Main.url);
			pool.setMaximumPoolSize(2);
			if (!Main.INIT_SQL.isEmpty())
				pool.setConnectionInitSql(Main.INIT_SQL);
			Configuration configuration = new Configuration()
					.addAnnotatedClasses(Author.class, Book.class, Tag.class, Sample.class)
					.setProperty("hibernate.jdbc.batch_size", "8");
			configuration.getProperties().put("jakarta.persistence.nonJtaDataSource", pool);
			try (Connection db = pool.getConnection()) {
				// Connector/J calls every server MySQL.
				if (db.getMetaData().getDatabaseProductVersion().contains("MariaDB"))
					configuration.setProperty("hibernate.dialect", "org.hibernate.dialect.MariaDBDialect");
			}
			factory = configuration.buildSessionFactory();
			relations();
			values();
			factory.close();
		}
	}

	static void relations() {
		step("create with children", s -> {
			Author author = new Author();
			author.name = "dan";
			for (int n = 1; n <= 2; n++) {
				Book book = new Book();
				book.author = author;
				book.tags.add(s.find(Tag.class, n));
				author.books.add(book);
			}
			s.persist(author);
			return List.of(author.id, author.books.get(1).id);
		});
		step("locked update", s -> s.find(Author.class, 1, LockModeType.PESSIMISTIC_WRITE).balance += 5);
		step("bulk update over a relation", s -> s.createMutationQuery(
				"update Book b set b.price = b.price * 2 where b.author.name = :name")
				.setParameter("name", "ann").executeUpdate());
		step("bulk delete", s -> s.createMutationQuery(
				"delete Book b where b.author.id = 1 and b.title = 'first'").executeUpdate());
		step("delete with children", s -> {
			s.remove(s.find(Author.class, 2));
			return null;
		});
		step("join", s -> s.createSelectionQuery("select a.name, a.balance, b.id, b.price from Author a"
				+ " left join a.books b order by a.id, b.id", Object[].class).list().toArray());
	}

	static void values() {
		step("batch", s -> {
			for (int n = 10; n < 30; n++) {
				Tag tag = new Tag();
				tag.id = n;
				s.persist(tag);
			}
			return null;
		});
		Main.step("upsert", () -> factory.fromStatelessTransaction(s -> {
			for (int id : new int[] {1, 3}) {
				Sample sample = new Sample();
				sample.id = id;
				s.upsert(sample);
			}
			return null;
		}));
		step("types", s -> {
			Sample old = s.find(Sample.class, 2);
			s.find(Sample.class, 1).raw = old.raw;
			s.remove(old);
			return new Object[] {old.big, old.amount, old.ratio, old.flag, old.note, old.born, old.raw, old.moment};
		});
		step("savepoint", s -> {
			s.find(Author.class, 1).balance++;
			s.flush();
			var savepoint = s.doReturningWork(Connection::setSavepoint);
			int changed = s.createMutationQuery("update Author set balance = 0").executeUpdate();
			s.doWork(db -> db.rollback(savepoint));
			return changed;
		});
		Main.step("duplicate", () -> Main.errorOf(() -> factory.fromTransaction(
				s -> s.find(Author.class, 3).name = "ann")));
	}
}
