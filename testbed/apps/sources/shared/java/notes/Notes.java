package notes;

import java.sql.Connection;
import java.sql.SQLException;

record Notes(Database database) {
    interface Database {
        Connection connect() throws SQLException;
    }

    String page() throws SQLException {
        try (var connection = database.connect(); var statement = connection.createStatement()) {
            statement.execute("create table if not exists notes (text text)");
            var rows = statement.executeQuery("select string_agg(text, ' ') from notes");
            rows.next();
            return """
                <link rel="stylesheet" href="/style.css"><h1>edition-1</h1>
                <form method="post"><input name="text"></form>""" + rows.getString(1);
        }
    }

    void add(String text) throws SQLException {
        try (var connection = database.connect()) {
            try (var insert = connection.prepareStatement("insert into notes values (?)")) {
                insert.setString(1, text);
                insert.execute();
            }
        }
    }

    static String slow() throws InterruptedException {
        System.out.println("slow request began");
        Thread.sleep(3000);
        return "done";
    }
}
